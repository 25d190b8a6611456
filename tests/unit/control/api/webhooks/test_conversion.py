"""Which changes of metadata a conversion webhook may make."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman import ApiError
from steersman.clock import SeededEntropy
from steersman_control.api.webhooks.conversion import converter_of

WEBHOOK = {"clientConfig": {}, "conversionReviewVersions": ["v1"]}
DEFINITION = {"spec": {"names": {"kind": "Thing"}, "conversion": {"strategy": "Webhook", "webhook": WEBHOOK}}}
THING = {"apiVersion": "example.com/v1", "kind": "Thing", "metadata": {"name": "a"}}


async def convert_with_labels(labels: Any) -> dict[str, Any]:
    class Client:
        async def post(self, _config: Any, body: bytes, _timeout_s: float) -> bytes:
            converted = THING | {"apiVersion": "example.com/v2", "metadata": {"name": "a", "labels": labels}}
            uid = msgspec.json.decode(body)["request"]["uid"]
            response = {"uid": uid, "result": {"status": "Success"}, "convertedObjects": [converted]}
            return msgspec.json.encode({"response": response})

    (document,) = await converter_of(DEFINITION, Client(), SeededEntropy(1))([THING], "example.com/v2")
    return document


async def test_webhook_can_add_a_label() -> None:
    assert (await convert_with_labels({"a": "b"}))["metadata"]["labels"] == {"a": "b"}


@pytest.mark.parametrize("labels", [{"a": "not valid"}, {"a": 1}, ["a"]])
async def test_invalid_labels_fail_the_conversion(labels: Any) -> None:
    with pytest.raises(ApiError, match=r"invalid metadata of converted object at index 0: metadata\.labels"):
        await convert_with_labels(labels)
