"""Constrained impersonation needs a permission for the identity and another for the request."""

import pytest

from steersman import ApiError
from steersman_control.api.authentication.impersonation import impersonated
from steersman_control.api.authorization import Access
from steersman_control.api.authorization.notation import rules
from steersman_control.api.authorization.rules import allows
from steersman_control.ca.identity import service_account

GROUP = "authentication.k8s.io"
DAEMON = service_account("ops", "daemon", extra={"authentication.kubernetes.io/node-name": ("n1",)})
LIST_PODS = Access("list", "", "pods", "default")


class Holding:
    """An authorizer that gives everybody the same rules."""

    def __init__(self, *lines):
        self.rules = rules(*lines)

    def refusal(self, _caller, access):
        return None if any(allows(rule, access) for rule in self.rules) else ""


def act_as(authorizer, user, request=LIST_PODS, **headers):
    """Return the identity that the request gets, or None if it is refused."""
    pairs = [("Impersonate-User", user), *((f"Impersonate-{name}", value) for name, value in headers.items())]
    try:
        return impersonated(authorizer, DAEMON, pairs, request)
    except ApiError as error:
        assert error.code == 403
        return None


@pytest.mark.parametrize(
    ("mode", "identities", "user", "other_user", "group"),
    [
        ("user-info", ("users", "bob"), "bob", "eve", "system:authenticated"),
        (
            "serviceaccount",
            ("serviceaccounts", "app"),
            "system:serviceaccount:a:app",
            "app",
            "system:serviceaccounts:a",
        ),
        ("arbitrary-node", ("nodes", "n2"), "system:node:n2", "system:node:n1", "system:nodes"),
        ("associated-node", ("nodes",), "system:node:n1", "system:node:n2", "system:nodes"),
    ],
)
def test_a_mode_allows_only_its_identities_and_requests(mode, identities, user, other_user, group):
    identity = (f"impersonate:{mode}", GROUP, *identities)
    request = (f"impersonate-on:{mode}:list", "core", "pods")
    both = Holding(identity, request)
    caller = act_as(both, user)
    assert (caller.user, caller.behind) == (user, DAEMON)
    assert group in caller.groups
    assert act_as(both, other_user) is None
    assert act_as(both, user, Group="ops") is None
    assert act_as(both, user, LIST_PODS._replace(verb="watch")) is None
    assert act_as(both, user, LIST_PODS._replace(resource="secrets")) is None
    assert act_as(both, user, None) is None
    assert act_as(Holding(identity), user) is None
    assert act_as(Holding(request), user) is None


def test_user_info_never_gives_a_superuser_a_node_or_a_service_account():
    anybody = Holding(("impersonate:user-info impersonate-on:user-info:list", "*", "*"))
    assert act_as(anybody, "bob", Group="ops", Uid="7", **{"Extra-example.com%2Fscope": "a"})
    assert act_as(anybody, "bob", Group="system:masters") is None
    assert act_as(anybody, "bob", **{"Extra-scope": "a"}) is None
    assert act_as(anybody, "system:node:n1") is None
    assert act_as(anybody, "system:serviceaccount:a:app") is None


def test_plain_impersonation_of_a_node_adds_no_group():
    assert "system:nodes" not in act_as(Holding(("impersonate", "core", "users")), "system:node:n1").groups
