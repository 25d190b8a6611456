"""An admission webhook that records its requests."""

import base64
from typing import Any

import msgspec

from steersman_control.api.webhooks.admission import WebhooksAndPolicies
from steersman_control.registry.kinds.admissionregistration import MUTATING_WEBHOOKS, VALIDATING_WEBHOOKS

EVERYTHING = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*"]}


class Webhook:
    """Records the requests, and answers with the given fields."""

    def __init__(self, api: Any, response: dict[str, Any], *, mutating: bool = True, **settings: Any) -> None:
        self.requests: list[dict[str, Any]] = []
        self._response = response
        hook = {
            "name": "hook.example.com",
            "clientConfig": {},
            "rules": [EVERYTHING],
            "timeoutSeconds": 1,
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
        }
        key = (MUTATING_WEBHOOKS if mutating else VALIDATING_WEBHOOKS).key("", "hook")
        hooks = WebhooksAndPolicies(api.context, self)  # type: ignore[arg-type]
        hooks.take({key: {"metadata": {"name": "hook"}, "webhooks": [hook | settings]}})
        api.admitters[:] = [hooks]

    async def post(self, _config: Any, body: bytes, _timeout_s: float) -> bytes:
        review = msgspec.json.decode(body)
        self.requests.append(review.pop("request"))
        return msgspec.json.encode(review | {"response": {"uid": self.requests[-1]["uid"], **self._response}})


def patching(patch: Any) -> dict[str, Any]:
    return {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(msgspec.json.encode(patch)).decode()}
