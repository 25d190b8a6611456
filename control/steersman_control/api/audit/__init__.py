"""The audit log: requests and their outcomes as audit.k8s.io/v1 Events, one JSON object per line.

    policy.py     decides which requests are logged, in how much detail, and at which stages (pure)
    trail.py      records a request's stages; the entry point for the chain of guards
    calls.py      the outcomes of gRPC calls
    messages.py   describes a gRPC call as the equivalent REST request
    batches.py    the writes that a request performs on its caller's behalf
    sink.py       the log file, with its writer thread and rotation; dropped events are counted

A request is logged by the member that received it, not by the leader that carried it out; the leader's annotations come
back with the response (`forwarding_server`). The control plane's own requests (controllers, scheduler, members'
gRPC calls) are not logged.

The annotations of admission can be missing from the event of a batch, or of a request above 256 KiB.

Scheduled backups appear as the user `system:backup-schedule`, and the steps of `steer node recover` as
`system:recovery`. `steer undo`, `why`, `whatif` and the history also log the objects that they access. The message of a
failed write can quote a value, so for Secrets it is logged only with their bodies.
"""

from __future__ import annotations

from steersman_control.api.audit.policy import Attributes, AuditPolicy, read_policy
from steersman_control.api.audit.sink import AuditLog, Rotation
from steersman_control.api.audit.trail import (
    Auditor,
    Entry,
    annotate,
    append,
    gather,
    note_read,
    note_request,
    note_response,
)

__all__ = [
    "Attributes",
    "AuditLog",
    "AuditPolicy",
    "Auditor",
    "Entry",
    "Rotation",
    "annotate",
    "append",
    "gather",
    "note_read",
    "note_request",
    "note_response",
    "read_policy",
]
