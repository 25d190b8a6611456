"""Roles, bindings and people of one cluster in memory."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.ca.identity import AUTHENTICATED, Caller
from steersman_control.registry.kinds.rbac import GROUP

API = f"{GROUP}/v1"


class People:
    """Gives rights as an administrator does, and asks as others do."""

    def __init__(self, api: Any) -> None:
        self.api = api

    @staticmethod
    def caller(name: str, *groups: str) -> Caller:
        return Caller(name, frozenset((*groups, AUTHENTICATED)))

    def client(self, name: str, *groups: str) -> Any:
        return self.api.client_of(self.caller(name, *groups))

    async def role(self, name: str, verbs: str, resources: str, namespace: str = "", **more: Any) -> dict[str, Any]:
        rules = [{"apiGroups": [""], "resources": resources.split(), "verbs": verbs.split(), **more}]
        return await self.write("Role" if namespace else "ClusterRole", name, namespace, rules=rules)

    async def bind(self, name: str, role: str, *subjects: dict[str, str], namespace: str = "") -> dict[str, Any]:
        kind, _, of = role.partition("/")
        reference = {"apiGroup": GROUP, "kind": kind, "name": of}
        found = "RoleBinding" if namespace else "ClusterRoleBinding"
        return await self.write(found, name, namespace, roleRef=reference, subjects=list(subjects))

    async def write(self, kind: str, name: str, namespace: str = "", by: Any = None, **parts: Any) -> dict[str, Any]:
        metadata = {"name": name, **({"namespace": namespace} if namespace else {})}
        return await (by or self.api.client).create({"apiVersion": API, "kind": kind, "metadata": metadata, **parts})


@pytest.fixture
def people(api: Any) -> People:
    return People(api)
