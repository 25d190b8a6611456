"""A member's authorizer: allows superusers, then asks the node authorizer, then RBAC."""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from steersman_control.api.authorization.access import Access
from steersman_control.api.authorization.node_authorizer import NodeAuthorizer
from steersman_control.api.authorization.rbac import Roles, Rules
from steersman_control.api.authorization.rules import EVERYTHING
from steersman_control.api.authorization.trash import access_to_claims
from steersman_control.ca.identity import MASTERS, MEMBERS, Caller
from steersman_control.config.apiserver import ALWAYS_ALLOW, NODE, RBAC
from steersman_control.store.interface import Store

PRIVILEGED_GROUPS: Final = frozenset((MASTERS, MEMBERS))
# A user who may read a claim may also read its metrics.
CLAIM_METRICS: Final = ("metrics.k8s.io", "persistentvolumeclaims")


def is_superuser(caller: Caller) -> bool:
    """Whether a caller may do everything without any check: an administrator, or the control plane itself."""
    return not PRIVILEGED_GROUPS.isdisjoint(caller.groups)


class ClusterAuthorizer:
    """Authorizes requests from this member's local copy of the store."""

    def __init__(self, store: Store, modes: Container[str] = (NODE, RBAC)) -> None:
        """`modes` are those of kube-apiserver's --authorization-mode."""
        self._allows_all = ALWAYS_ALLOW in modes
        self._asks_nodes = NODE in modes
        self._asks_roles = RBAC in modes
        self._store = store
        self.roles = Roles(store)
        self.nodes = NodeAuthorizer(store)

    def refusal(self, caller: Caller, access: Access) -> str | None:
        """Return None to allow the access, or else the reason for refusing, which may be empty."""
        if not PRIVILEGED_GROUPS.isdisjoint(caller.groups) or self._allows_all:
            return None
        node = caller.node
        node_refusal = self.nodes.refusal(node, access) if node and self._asks_nodes else ""
        if node_refusal is None or not self._asks_roles:
            return node_refusal
        rbac_refusal = self.roles.refusal(caller, access)
        if rbac_refusal is None:
            return None
        if (access.group, access.resource) == CLAIM_METRICS:
            return self.refusal(caller, access._replace(group=""))
        if (claim_access := access_to_claims(self._store, access)) and self.roles.refusal(caller, claim_access) is None:
            return None
        return "\n".join(filter(None, (node_refusal, rbac_refusal)))

    def rules_of(self, caller: Caller, namespace: str) -> Rules:
        """Return a caller's rules in a namespace, for SelfSubjectRulesReview and escalation checks."""
        bound, problem = self.roles.rules_of(caller, namespace)
        rules = dict.fromkeys((*(EVERYTHING if is_superuser(caller) else ()), *bound))  # `cluster-admin` repeats these
        problems = [problem] if problem else []
        if caller.node:
            problems.insert(0, "node authorizer does not support user rule resolution")
        return Rules(
            tuple(rule for rule in rules if rule.resources),
            tuple(rule for rule in rules if rule.non_resource_urls),
            bool(problems),
            ", ".join(problems),
        )
