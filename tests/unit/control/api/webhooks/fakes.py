"""A webhook, its configuration and a request that the tests of webhooks and policies share."""

from __future__ import annotations

from typing import Any

import msgspec

from steersman.v1 import objects_pb2 as pb

HOOK: dict[str, Any] = {
    "name": "judge.hooks.example.com",
    "clientConfig": {"url": "https://x/"},
    "rules": [
        {"operations": ["*"], "apiGroups": ["apps"], "apiVersions": ["v1"], "resources": ["deployments", "*/scale"]}
    ],
    "timeoutSeconds": 1,
    "sideEffects": "None",
    "failurePolicy": "Fail",
    "admissionReviewVersions": ["v1"],
}


class Answering:
    """A webhook that counts what it is asked."""

    def __init__(self) -> None:
        self.allowed = True
        self.calls = 0

    async def post(self, _config: Any, body: bytes, _timeout_s: float) -> bytes:
        self.calls += 1
        uid = msgspec.json.decode(body)["request"]["uid"]
        response = {"uid": uid, "allowed": self.allowed, "warnings": ["seen"]}
        return msgspec.json.encode(
            {"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}
        )


async def bind(api: Any, pod: str) -> None:
    binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": pod}, "target": {"name": "node-1"}}
    body = pb.Object(json=msgspec.json.encode(binding))
    await api.handlers.create(pb.CreateRequest(object=body, subresource="binding", namespace="default"), api.admin)
