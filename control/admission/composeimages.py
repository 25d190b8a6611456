"""Gives a restart or a rollback of a Compose service the image that the user means, whichever client asks for it.

`steer compose up` names the images that it builds by tag and digest, so that a refused release cannot start later.

- A rollout restart starts the tag's current image, as it does for a workload that names only a tag.
- A rollback to a revision that names only the tag, as those of versions up to 0.8.0 do, gets the image of that revision.
"""

from __future__ import annotations

import copy
import datetime as dt

from control.admission.chain import UPDATE, Request, View
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.images.reference import ImageNameError, parse
from steersman_common.pods.compose import CONFIG_HASH, IMAGE_DIGEST, image_of, pin
from steersman_common.wellknown import RESTARTED_AT


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation != UPDATE or request.subresource or request.old is None:
        return None
    template, before = _service_template(request.subject), _service_template(request.old)
    if template is None or before is None:
        return None
    name, digest = image_of(template)
    try:
        tag = parse(name)
    except ImageNameError:
        return None
    if not image_of(before)[1] or not (digests := view.image_digests(request.namespace, tag)):
        return None
    annotations = template["metadata"]["annotations"]
    is_another_release = annotations[CONFIG_HASH] != before["metadata"]["annotations"][CONFIG_HASH]
    if digest and digest != digests[0] and _is_restart(before, template):
        request.warnings.append(f"the pods get the current image of {name}, {digests[0]}, in place of {digest}")
        pin(template, digests[0])
    elif not digest and is_another_release and annotations[IMAGE_DIGEST] in digests[1:]:
        pin(template, annotations[IMAGE_DIGEST])
    return None


def _service_template(workload: Document) -> Document | None:
    """Return the pod template of a service whose image is in the cluster's registry. The document is not validated yet."""
    template: Document = (workload.get("spec") or {}).get("template") or {}
    annotations = (template.get("metadata") or {}).get("annotations") or {}
    containers = (template.get("spec") or {}).get("containers") or [{}]
    is_service = IMAGE_DIGEST in annotations and CONFIG_HASH in annotations
    return template if is_service and containers[0].get("image") else None


def _is_restart(before: Document, after: Document) -> bool:
    """Whether only the time of the restart has changed, to a later one. A rollback brings back an earlier one."""
    restarted = copy.deepcopy(before)
    time = after["metadata"]["annotations"].get(RESTARTED_AT, "")
    previous_time = restarted["metadata"]["annotations"].get(RESTARTED_AT, "")
    restarted["metadata"]["annotations"][RESTARTED_AT] = time
    return bool(time) and restarted == after and _moment(time) > _moment(previous_time)


def _moment(text: str) -> dt.datetime:
    """Parse the time of a restart. kubectl writes it in the user's time zone."""
    try:
        return dt.datetime.fromisoformat(text).astimezone(dt.UTC)
    except (ValueError, OverflowError):
        return dt.datetime.min.replace(tzinfo=dt.UTC)
