"""Applies a patch or a manifest to an object, using `patches`, `strategic` and `threeway`.

The result is normalized and defaulted like the body of an update. `strategy.prepare_update` then decides whether the
change is allowed.

`three_way_apply` keeps the manifest in the annotation that `kubectl apply` uses, so that both clients may be used on
the same object.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError, Cause, bad_request
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.gojson import go_json
from steersman_control.registry import codec, patches, strategic
from steersman_control.registry.context import IGNORE, STRICT, WARN
from steersman_control.registry.fielderrors import SHOWN_VALUE_LIMIT
from steersman_control.registry.resources import Resource
from steersman_control.registry.schemas import Schema
from steersman_control.registry.threeway import apply_three_way

JSON, MERGE, STRATEGIC = "json", "merge", "strategic"  # patch formats
NOT_STRATEGIC: Final = (
    "the body of the request was in an unknown format - accepted media types include: "
    "application/json-patch+json, application/merge-patch+json, application/apply-patch+yaml"
)


def apply_patch(
    resource: Resource,
    current: Mapping[str, Any],
    patch: bytes,
    patch_type: str,
    mode: str = STRICT,
) -> tuple[Document, list[str]]:
    """Apply a patch to an object; return the changed document, ready for `prepare_update`, and the warnings.

    Raises:
        ApiError: 400, the patch is malformed; 413, it has too many operations; 415, this kind has no schema for a patch
            of this format; 422, it can't be applied to this object, or its result does not fit the schema.
    """
    if patch_type == STRATEGIC and (resource.is_custom or not resource.strategic):
        raise ApiError("UnsupportedMediaType", NOT_STRATEGIC)
    lenient = WARN if mode == STRICT else mode
    value, messages = codec.parse_value(patch, lenient)
    document = as_sent(resource, current) if patch_type == JSON else codec.copy(dict(current))
    match patch_type:
        case "json":
            result = patches.json_patch(document, value)
        case "merge" | "strategic":
            if not isinstance(value, dict):
                raise bad_request(f"a {patch_type} patch must be a JSON object")
            if patch_type == MERGE:
                result = patches.merge_patch(document, value)
            else:
                result = strategic.merge(resource.schema, document, value)
        case _:
            raise bad_request(f"patch format {patch_type!r} is unknown: use {JSON}, {MERGE} or {STRATEGIC}")
    if not isinstance(result, dict):
        raise _invalid_patch(patch, "the result of the patch is not a JSON object")
    # A strategic patch's own apiVersion and kind are ignored. Ansible's k8s_scale relies on this.
    if patch_type != STRATEGIC:
        _check_type(resource, result)
    result["apiVersion"], result["kind"] = resource.api_version, resource.kind
    if not isinstance(result.setdefault("metadata", {}), dict):
        raise _invalid_patch(patch, "json: cannot unmarshal into field metadata of type ObjectMeta")
    try:
        messages = messages + resource.normalize_and_default(result, lenient)
    except ApiError as error:
        if error.reason != "BadRequest":
            raise
        raise _invalid_patch(patch, error.message) from None
    if messages and mode == STRICT:
        raise _invalid_patch(patch, f"strict decoding error: {', '.join(messages)}")
    return result, messages


def as_sent(resource: Resource, current: Mapping[str, Any]) -> Document:
    """Copy an object with the null fields that clients see, because a JSON patch may replace, test or remove them."""
    serializer = resource.serializer
    if serializer is None:
        return codec.copy(dict(current))
    return codec.decode_stored(serializer.whole(serializer.item(codec.text(dict(current)).encode())))


def _check_type(resource: Resource, result: Document) -> None:
    """Check that the kind is unchanged. Raises ApiError 400 when a patch would change an object's kind."""
    expected = resource.api_version, resource.kind
    if (result.get("apiVersion", expected[0]), result.get("kind", expected[1])) != expected:
        raise bad_request(
            f"the patch may not change the object's apiVersion and kind ({resource.api_version}, {resource.kind})"
        )


def _invalid_patch(patch: bytes, why: str) -> ApiError:
    """Return the error for a patch whose result is not an object of the kind."""
    text = patch[: SHOWN_VALUE_LIMIT + 1].decode(errors="replace")
    message = text if len(text) <= SHOWN_VALUE_LIMIT else text[:SHOWN_VALUE_LIMIT] + "…"
    return ApiError(
        "Invalid",
        f'"" is invalid: patch: Invalid value: {message}: {why}',
        causes=[Cause("FieldValueInvalid", f"Invalid value: {message}: {why}", "patch")],
    )


def three_way_apply(
    resource: Resource, current: Mapping[str, Any] | None, manifest: Document, mode: str = STRICT
) -> tuple[Document, list[str]]:
    """Apply a manifest as client-side `kubectl apply` does. Return the resulting document and the warnings.

    `manifest` is a parsed body (`codec.parse`) whose namespace is set. The result is ready for `prepare_update`, or for
    `prepare_create` if `current` is None.

    Raises:
        ApiError: 400, the manifest does not fit the schema.
    """
    # Check the manifest's own structure before merging.
    warnings = resource.normalize_and_default(codec.copy(manifest), mode)
    desired = codec.copy(manifest)
    desired["metadata"] = desired.get("metadata") or {}
    annotations = dict(desired["metadata"].get("annotations") or {})
    annotations.pop(LAST_APPLIED, None)
    desired["metadata"]["annotations"] = annotations
    applied_text = last_applied_text(desired)
    annotations[LAST_APPLIED] = applied_text
    schema = Schema("any") if resource.is_custom else resource.schema  # kubectl merges no list of a custom resource
    if current is None:
        result = apply_three_way(schema, {}, desired, {})
    else:
        live = codec.copy(dict(current))
        last, problem = last_applied(live)
        if problem:
            warnings.append(problem)
        result = apply_three_way(schema, last, desired, live)
    resource.normalize_and_default(result, IGNORE)
    return result, warnings


def last_applied_text(manifest: Document) -> str:
    """Return the annotation's value for a manifest, the same bytes as kubectl's."""
    return go_json(manifest) + "\n"


def last_applied(document: Mapping[str, Any]) -> tuple[Document, str]:
    """Return the last applied manifest and a warning. The warning is empty unless the annotation is missing or invalid."""
    name = document["metadata"]["name"]
    text = document["metadata"].get("annotations", {}).get(LAST_APPLIED)
    if text is None:
        return {}, (
            f"{name} was not created by apply: fields missing from the manifest are kept, because another client may "
            "have set them"
        )
    try:
        manifest = json.loads(text)
    except ValueError:
        manifest = None
    if not isinstance(manifest, dict):
        return (
            {},
            (
                f"annotation {LAST_APPLIED} of {name} is not a valid manifest: fields missing from the new manifest are "
                "kept"
            ),
        )
    if isinstance(manifest.get("metadata"), dict):
        for field_name in ("name", "namespace"):
            manifest["metadata"].pop(field_name, None)
    return manifest, ""
