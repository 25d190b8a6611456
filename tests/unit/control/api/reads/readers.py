"""Creates users with a role that reads."""

from typing import Any

from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import ApiUnderTest


async def user_with(api: ApiUnderTest, **rule: Any) -> Caller:
    group = "rbac.authorization.k8s.io"
    head = {"apiVersion": f"{group}/v1", "metadata": {"name": "reader", "namespace": "default"}}
    await api.client.create({**head, "kind": "Role", "rules": [{"apiGroups": [""], "verbs": ["get", "list"], **rule}]})
    role = {"apiGroup": group, "kind": "Role", "name": "reader"}
    await api.client.create(
        {**head, "kind": "RoleBinding", "roleRef": role, "subjects": [{"kind": "User", "name": "ann"}]}
    )
    return Caller("ann", frozenset((AUTHENTICATED,)))
