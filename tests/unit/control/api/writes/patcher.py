"""Shorthands for tests of patches and field ownership."""

from __future__ import annotations

import copy
import json
from collections.abc import Mapping
from typing import Any

from steersman.v1 import objects_pb2 as pb

FORMATS = {
    "json": pb.PatchRequest.JSON,
    "merge": pb.PatchRequest.MERGE,
    "strategic": pb.PatchRequest.STRATEGIC,
    "apply": pb.PatchRequest.APPLY,
}
DEPLOYMENT: dict[str, Any] = {
    "apiVersion": "apps/v1",
    "kind": "Deployment",
    "metadata": {"name": "web", "labels": {"a": "1"}},
    "spec": {
        "replicas": 2,
        "selector": {"matchLabels": {"app": "web"}},
        "template": {
            "metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "c", "image": "nginx"}]},
        },
    },
}


class Patcher:
    """Writes objects, and keeps the outcome and the warnings of the last patch."""

    def __init__(self, api: Any) -> None:
        self.api = api
        self.outcome = ""
        self.warnings: list[str] = []

    async def apply(self, document: Mapping[str, Any], manager: str = "m", **more: Any) -> Any:
        return await self.patch(document, "apply", manager, document["kind"], document["metadata"]["name"], **more)

    async def patch(
        self,
        patch: Any,
        patch_type: str,
        manager: str = "m",
        kind: str = "Deployment",
        name: str = "web",
        *,
        force: bool = False,
        subresource: str = "",
        client: str = "",
        dry_run: bool = False,
        api_version: str = "",
    ) -> Any:
        request = pb.PatchRequest(
            type=pb.Type(api_version=api_version, kind=kind),
            namespace="" if kind in ("ClusterRole", "Namespace") else "default",
            name=name,
            format=FORMATS[patch_type],
            patch=json.dumps(patch).encode(),
            subresource=subresource,
            force=force,
            options=pb.WriteOptions(field_manager=manager, client=client, dry_run=dry_run),
        )
        response = await self.api.handlers.patch(request, self.api.admin)
        self.outcome = pb.WriteResponse.Outcome.Name(response.outcome)
        self.warnings = list(response.warnings)
        return json.loads(response.object.json)

    async def create(self, document: Any, manager: str = "creator", client: str = "") -> Any:
        request = pb.CreateRequest(
            object=pb.Object(json=json.dumps(document).encode()),
            options=pb.WriteOptions(field_manager=manager, client=client),
        )
        return json.loads((await self.api.handlers.create(request, self.api.admin)).object.json)

    async def update(self, document: Any, manager: str = "updater", subresource: str = "") -> Any:
        request = pb.UpdateRequest(
            object=pb.Object(json=json.dumps(document).encode()),
            options=pb.WriteOptions(field_manager=manager),
            subresource=subresource,
        )
        return json.loads((await self.api.handlers.update(request, self.api.admin)).object.json)


def owners(document: Any) -> dict[tuple[str, ...], Any]:
    """Fields by manager, operation and (if any) subresource."""
    return {
        tuple(filter(None, (e["manager"], e["operation"], e.get("subresource")))): e["fieldsV1"]
        for e in document["metadata"].get("managedFields", [])
    }


def with_(document: Mapping[str, Any], **spec: Any) -> dict[str, Any]:
    changed = copy.deepcopy(dict(document))
    changed["spec"] |= spec
    return changed
