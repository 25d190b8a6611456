"""Authorization: decides whether a caller may perform a request, and gives the reason.

Every request is authenticated first (`steersman_control.api.authentication`); then one `Authorizer` returns None (allowed) or the
reason for refusing. `ClusterAuthorizer` asks in this order, and the first that allows decides:

    system:masters, system:members      everything (the installer's administrators, the control plane)
    node_authorizer.py                  an agent's certificate: what its node and the pods bound to it need
    rbac.py                             the rules of the roles that the caller is bound to

Authorization sees a request before its document is known. Checks that depend on the document use the same authorizer
later: escalation.py prevents privilege escalation, and admission restricts the writes of agents.
"""

from __future__ import annotations

from steersman_control.api.authorization.access import Access, Authorizer, denied, require
from steersman_control.api.authorization.authorizer import ClusterAuthorizer
from steersman_control.api.authorization.rbac import Rules
from steersman_control.api.authorization.rules import Rule

__all__ = [
    "Access",
    "Authorizer",
    "ClusterAuthorizer",
    "Rule",
    "Rules",
    "denied",
    "require",
]
