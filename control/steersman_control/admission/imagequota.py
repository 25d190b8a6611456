"""Refuses a namespace's image quota that is malformed, because it would stop all pushes."""

from __future__ import annotations

from steersman.errors import ApiError
from steersman_common.images.namespaces import DEFAULT_QUOTA, QUOTA, parse_quota
from steersman_control.admission.chain import DELETE, Request, View


def validate(request: Request, _view: View) -> ApiError | None:
    if request.operation == DELETE:
        return None
    annotations = request.subject["metadata"].get("annotations") or {}
    before = (request.old["metadata"].get("annotations") or {}) if request.old else {}
    for key in (QUOTA, DEFAULT_QUOTA):
        if annotations.get(key) not in (None, before.get(key)):
            try:
                parse_quota(annotations[key], 0)
            except ValueError as error:
                return request.forbidden(f"annotation {key} {error}")
    return None
