"""Custom kinds for tests: made with a name of their own, ready when `define` returns."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Any

from tests.integration.conformance.conftest import Api, unique
from tests.support.patience import PATIENCE_S

CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


@dataclass(frozen=True, slots=True)
class Definition:
    group: str
    plural: str
    kind: str
    version: str
    namespaced: bool

    @property
    def name(self) -> str:
        return f"{self.plural}.{self.group}"

    @property
    def api_version(self) -> str:
        return f"{self.group}/{self.version}"

    def path(self, namespace: str = "default", version: str = "") -> str:
        place = f"/namespaces/{namespace}" if self.namespaced else ""
        return f"/apis/{self.group}/{version or self.version}{place}/{self.plural}"

    def document(self, name: str, **fields: Any) -> dict[str, Any]:
        return {"apiVersion": self.api_version, "kind": self.kind, "metadata": {"name": name}, **fields}


def version(name: str, schema: Any, *, storage: bool = True, **fields: Any) -> dict[str, Any]:
    return {"name": name, "served": True, "storage": storage, "schema": {"openAPIV3Schema": schema}, **fields}


def definition(versions: list[dict[str, Any]], *, scope: str = "Namespaced", **spec: Any) -> dict[str, Any]:
    stem = unique("thing").replace("-", "")
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{stem}s.{stem}.example.com"},
        "spec": {
            "group": f"{stem}.example.com",
            "scope": scope,
            "names": {
                "plural": f"{stem}s",
                "singular": stem,
                "kind": stem.capitalize(),
                "listKind": f"{stem.capitalize()}List",
            },
            "versions": versions,
            **spec,
        },
    }


async def define(api: Api, schema: Any, *, scope: str = "Namespaced", **fields: Any) -> Definition:
    """A custom kind of one version, `v1`, or of the `versions` given; served when this returns."""
    versions = fields.pop("versions", None) or [version("v1", schema, **fields)]
    made = await api.post(CRDS, definition(versions, scope=scope))
    spec = made["spec"]
    found = Definition(
        spec["group"], spec["names"]["plural"], spec["names"]["kind"], versions[0]["name"], scope == "Namespaced"
    )
    async with asyncio.timeout(PATIENCE_S):
        while (await api.rest.get(found.path())).status != 200:
            await asyncio.sleep(0.01)
    return found


async def drop(api: Api, made: Definition) -> None:
    await api.gone(f"{CRDS}/{made.name}")
