"""The record of containers that have exited for good, which outlives their pods. Pure.

Docker keeps an exited container until its user starts it again. A pod can be drained, evicted or lost at any time, so a
controller records the exit on the pod's ReplicaSet or Job. A ReplicaSet does not replace a recorded pod.

Only workloads with the annotation KEEP_EXITED have a record. Versions of `steer compose` up to 0.6.0 do not set it, and
run a service again by deleting its pod.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Final

import msgspec

KEEP_EXITED: Final = "steersman.io/keep-exited"  # annotation of a Deployment or Job
EXITED: Final = "steersman.io/exited"  # annotation of a ReplicaSet or Job: exit codes by pod name, as JSON


def is_kept(annotations: Mapping[str, str]) -> bool:
    """Whether a Deployment or Job asks for a record of its exits."""
    return annotations.get(KEEP_EXITED) == "true"


def recorded(annotations: Mapping[str, str]) -> dict[str, int]:
    """Return the exit codes by pod name. A malformed record counts as empty."""
    if EXITED not in annotations:
        return {}
    try:
        return msgspec.json.decode(annotations[EXITED], type=dict[str, int])
    except msgspec.DecodeError:
        return {}


def patch(codes: Mapping[str, int]) -> dict[str, object]:
    """Return the merge patch that replaces the record."""
    return {"metadata": {"annotations": {EXITED: json.dumps(codes, sort_keys=True) if codes else None}}}
