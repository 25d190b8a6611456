"""Conversion webhooks: ConversionReview, v1 or v1beta1 (apiextensions.k8s.io).

Within metadata, a webhook may change only labels and annotations. As in Kubernetes, changing the kind, name, namespace
or UID fails the request, and other metadata changes are discarded.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

import msgspec

from steersman.clock import Entropy
from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.api.webhooks.client import WebhookClient, WebhookError
from steersman_control.registry.custom.conversion import Converter
from steersman_control.registry.custom.definitions import CONVERSION_REVIEWS
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.metadata import validate_annotations, validate_labels

TIMEOUT_S: Final = 30.0  # the same as in Kubernetes


def converter_of(definition: Mapping[str, Any], client: WebhookClient, entropy: Entropy) -> Converter | None:
    """Return the converter between a definition's versions, or None if they differ only in their names."""
    conversion = definition["spec"].get("conversion") or {}
    if conversion.get("strategy") != "Webhook":
        return None
    config, kind = conversion["webhook"]["clientConfig"], definition["spec"]["names"]["kind"]
    version = next(
        accepted for accepted in conversion["webhook"]["conversionReviewVersions"] if accepted in CONVERSION_REVIEWS
    )

    async def convert(documents: list[Document], api_version: str) -> list[Document]:
        uid = entropy.uid()
        review = {
            "apiVersion": f"apiextensions.k8s.io/{version}",
            "kind": "ConversionReview",
            "request": {"uid": uid, "desiredAPIVersion": api_version, "objects": documents},
        }
        try:
            answer = msgspec.json.decode(await client.post(config, msgspec.json.encode(review), TIMEOUT_S))
            return _parse_response(answer, uid, documents, api_version)
        except (WebhookError, msgspec.DecodeError) as error:
            source_version = documents[0].get("apiVersion", "")
            raise ApiError(
                "InternalError", f"conversion webhook for {source_version}, Kind={kind} failed: {error}"
            ) from None

    return convert


def _parse_response(answer: Any, uid: str, documents: list[Document], api_version: str) -> list[Document]:
    response = answer.get("response") if isinstance(answer, dict) else None
    if not isinstance(response, dict):
        raise WebhookError("the response is not a ConversionReview")
    if response.get("uid") != uid:
        raise WebhookError(f"expected response.uid={uid!r}, got {response.get('uid')!r}")
    result = response.get("result") or {}
    if result.get("status") != "Success":
        raise WebhookError(str(result.get("message") or "no reason given"))
    converted = response.get("convertedObjects")
    if not isinstance(converted, list) or len(converted) != len(documents):
        raise WebhookError(f"expected {len(documents)} converted objects, got {len(converted or ())}")
    for index, (document, original) in enumerate(zip(converted, documents, strict=True)):
        if not isinstance(document, dict) or document.get("apiVersion") != api_version:
            raise WebhookError(f"invalid converted object at index {index}: expected apiVersion {api_version}")
        if document.get("kind") != original.get("kind"):
            raise WebhookError(f"invalid converted object at index {index}: its kind changed")
        meta, old = document.get("metadata"), original["metadata"]
        if not isinstance(meta, dict):
            raise WebhookError(f"invalid metadata of converted object at index {index}")
        for field in ("name", "namespace", "uid"):
            if meta.get(field, "") != old.get(field, ""):
                raise WebhookError(f"invalid converted object at index {index}: metadata.{field} must not be changed")
        _check_labels_and_annotations(meta, old, index)
        # Of metadata only labels and annotations may change.
        document["metadata"] = {
            **{name: value for name, value in old.items() if name not in ("labels", "annotations")},
            **{name: meta[name] for name in ("labels", "annotations") if meta.get(name)},
        }
    return converted


def _check_labels_and_annotations(metadata: Document, original: Document, index: int) -> None:
    """Validate what the webhook has changed, because a converted object is stored without further validation."""
    errors = ErrorList()
    for field, validate in (("labels", validate_labels), ("annotations", validate_annotations)):
        values = metadata.get(field)
        if values is None or values == original.get(field):
            continue
        if isinstance(values, dict) and all(isinstance(value, str) for value in values.values()):
            validate(values, f"metadata.{field}", errors)
        else:
            errors.invalid(f"metadata.{field}", values, "must be a map of strings")
    if errors:
        cause = errors.causes[0]
        raise WebhookError(f"invalid metadata of converted object at index {index}: {cause.field}: {cause.message}")
