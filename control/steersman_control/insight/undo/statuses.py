"""Finds custom resources that came back without their status, for example because Argo CD created them again.

Such a resource must not get its old dependents. Its operator would find data without knowing which copy is the newest.

To get its dependents back, the user deletes it with `--cascade=orphan`, and repeats the undo by its revision.
"""

from __future__ import annotations

from steersman.document import Document
from steersman_common.backups.savedobjects import has_operator_status
from steersman_common.text.shell import shell_command
from steersman_control.insight.undo.timeline import Timeline


def has_lost_status(timeline: Timeline, saved: Document) -> bool:
    """Return whether the object that replaced `saved` started without a status, and still has another one."""
    creation, now = timeline.creation, timeline.now
    if creation is None or creation.after is None or now is None or not has_operator_status(saved):
        return False
    if now["metadata"]["uid"] == saved["metadata"]["uid"] or now.get("status") == saved["status"]:
        return False
    return creation.after.get("status") in (None, {}, timeline.resource.initial_status(creation.after))


def advice(timeline: Timeline) -> str:
    """Say that an object has lost its status, and how to get it back."""
    target = f"{timeline.resource.qualified}/{timeline.name}"
    command = shell_command("steer delete {} --cascade=orphan", target, namespace=timeline.namespace)
    return (
        f"{timeline.reference.kind} {timeline.name} was created again without its status, so its operator could "
        f"discard data. To get the status back, run `{command}`, and repeat this undo by its revision"
    )
