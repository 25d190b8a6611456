"""A request in someone else's name."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman_control.api.authentication.impersonation import (
    impersonated,
    is_requested,
    parse_headers,
    required_access,
)
from steersman_control.api.authorization import Access
from steersman_control.ca.identity import AUTHENTICATED, Caller

ALICE = Caller("alice", frozenset((AUTHENTICATED, "dev")), uid="1", extra={"k": ("v",)})


class Some:
    """Allows what it was given."""

    def __init__(self, *allowed: Access) -> None:
        self.allowed = allowed

    def refusal(self, caller, access):
        assert caller is ALICE
        return None if access in self.allowed else ""


ALL = [
    ("Impersonate-User", "bob"),
    ("Impersonate-Group", "ops"),
    ("impersonate-group", "qa"),
    ("Impersonate-Uid", "u-7"),
    ("Impersonate-Extra-Example.com%2fScopes", "view"),
    ("Impersonate-Extra-example.com%2fscopes", "edit"),
    ("Accept", "*/*"),
]
NEEDED = required_access(parse_headers(ALL))


def test_each_part_of_the_other_identity_must_be_allowed():
    assert [
        Access("impersonate", "", "users", "", "bob"),
        Access("impersonate", "", "groups", "", "ops"),
        Access("impersonate", "", "groups", "", "qa"),
        Access("impersonate", "authentication.k8s.io", "uids", "", "u-7"),
        Access("impersonate", "authentication.k8s.io", "userextras", "", "view", "example.com/scopes"),
        Access("impersonate", "authentication.k8s.io", "userextras", "", "edit", "example.com/scopes"),
    ] == NEEDED
    for missing in NEEDED:
        with pytest.raises(ApiError) as refusal:
            impersonated(Some(*(one for one in NEEDED if one is not missing)), ALICE, ALL)
        assert refusal.value.code == 403
    assert 'User "alice" cannot impersonate resource "users"' in _refusal(("Impersonate-User", "bob"))


def _refusal(*headers: tuple[str, str]) -> str:
    with pytest.raises(ApiError) as refusal:
        impersonated(Some(), ALICE, headers)
    return refusal.value.message


def test_the_other_identity_has_nothing_of_the_first():
    bob = impersonated(Some(*NEEDED), ALICE, ALL)
    assert bob == Caller(
        "bob",
        frozenset(("ops", "qa", AUTHENTICATED)),
        uid="u-7",
        extra={"example.com/scopes": ("view", "edit")},
        behind=ALICE,
    )


def test_a_service_account_is_asked_for_as_such_and_has_its_groups():
    headers = [("Impersonate-User", "system:serviceaccount:shop:cart")]
    needed = Access("impersonate", "", "serviceaccounts", "shop", "cart")
    caller = impersonated(Some(needed), ALICE, headers)
    assert caller.groups == {"system:serviceaccounts", "system:serviceaccounts:shop", AUTHENTICATED}


def test_nobody_is_not_authenticated():
    headers = [("Impersonate-User", "system:anonymous")]
    caller = impersonated(Some(Access("impersonate", "", "users", "", "system:anonymous")), ALICE, headers)
    assert caller.groups == {"system:unauthenticated"}


def test_without_headers_the_caller_stays_and_groups_need_a_user():
    assert impersonated(Some(), ALICE, [("Accept", "x")]) is ALICE
    assert "without impersonating a user" in _refusal(("Impersonate-Group", "ops"))


def test_requests_that_may_ask_for_it_are_known_by_their_headers_names() -> None:
    assert is_requested(["Accept", "Impersonate-User"])
    assert is_requested(["impersonate-extra-x"])
    assert not is_requested(["Accept", "User-Agent"])


def test_a_name_that_only_resembles_a_service_account_needs_the_right_for_users():
    assert 'resource "users"' in _refusal(("Impersonate-User", "system:serviceaccount:shop:cart:more"))


@pytest.mark.parametrize("name", ["shop:Cart", "Shop:cart", "a.b:cart", "shop:", "shop:cart/a"])
def test_a_name_that_no_service_account_can_have_needs_the_right_for_users(name):
    assert 'resource "users"' in _refusal(("Impersonate-User", f"system:serviceaccount:{name}"))
