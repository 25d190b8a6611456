"""Refuses a trash period that is malformed, and warns about one that would have no effect.

The trash period is how long the data of a deleted volume is kept.
"""

from __future__ import annotations

from steersman.errors import ApiError
from steersman_common.text.durations import parse_duration
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER
from steersman_common.volumes.trash import PERIOD, SETTINGS_NAMESPACE
from steersman_control.admission.chain import DELETE, Request, View


def validate(request: Request, _view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource:
        return None
    annotations = request.subject["metadata"].get("annotations") or {}
    before = (request.old["metadata"].get("annotations") or {}) if request.old else {}
    if annotations.get(PERIOD) in (None, before.get(PERIOD)):
        return None
    try:
        parse_duration(annotations[PERIOD])
    except ValueError:
        return request.forbidden(f'annotation {PERIOD} must be a duration such as 72h or 30m, or "0" for no trash')
    is_ours = PROVISIONER in (request.subject.get("provisioner"), annotations.get(PROVISIONED_BY))
    if not is_ours and not (request.concerns("namespaces") and request.name == SETTINGS_NAMESPACE):
        request.warnings.append(
            f"annotation {PERIOD} is ignored: it applies to the namespace {SETTINGS_NAMESPACE}, and to the "
            f"StorageClasses and PersistentVolumes of the provisioner {PROVISIONER}"
        )
    return None
