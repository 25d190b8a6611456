"""Which access a rule allows, and which rules cover others."""

from __future__ import annotations

import pytest

from steersman_control.api.authorization.access import Access
from steersman_control.api.authorization.rules import EVERYTHING, Rule, allows, compact, missing


def rule(verbs: str, groups: str = "", resources: str = "", names: str = "") -> Rule:
    return Rule(tuple(verbs.split()), tuple(groups.split(",")), tuple(resources.split()), tuple(names.split()))


def urls(*paths: str) -> Rule:
    return Rule(verbs=("get",), non_resource_urls=paths)


@pytest.mark.parametrize(
    ("held", "access", "allowed"),
    [
        (rule("get", "", "pods"), Access("get", "", "pods", "a", "p"), True),
        (rule("get", "", "pods"), Access("list", "", "pods", "a"), False),
        (rule("*", "", "pods"), Access("list", "", "pods", "a"), True),
        (rule("get", "apps", "pods"), Access("get", "", "pods"), False),
        (rule("get", "*", "pods"), Access("get", "x.io", "pods"), True),
        (rule("get", "", "pods"), Access("get", "", "pods", subresource="log"), False),
        (rule("get", "", "pods/log"), Access("get", "", "pods", subresource="log"), True),
        (rule("get", "", "pods/log"), Access("get", "", "pods"), False),
        (rule("get", "*", "*/scale"), Access("get", "apps", "deployments", subresource="scale"), True),
        (rule("get", "*", "*/scale"), Access("get", "apps", "deployments"), False),
        (rule("get", "*", "*"), Access("get", "", "pods", subresource="log"), True),
        (rule("get", "", "secrets", "a b"), Access("get", "", "secrets", "n", "b"), True),
        (rule("get", "", "secrets", "a b"), Access("get", "", "secrets", "n", "c"), False),
        (rule("list", "", "secrets", "a"), Access("list", "", "secrets", "n"), False),
        (urls("/metrics"), Access("get", path="/metrics"), True),
        (urls("/metrics"), Access("get", path="/metrics/slis"), False),
        (urls("/api/*"), Access("get", path="/api/v1"), True),
        (urls("/api/*"), Access("get", path="/api"), False),
        (urls("*"), Access("get", path="/anything"), True),
        (urls("*"), Access("get", "", "pods"), False),
        (rule("*", "*", "*"), Access("get", path="/metrics"), False),
    ],
)
def test_a_rule_allows_what_it_names(held: Rule, access: Access, allowed: bool) -> None:
    assert allows(held, access) is allowed


@pytest.mark.parametrize(
    ("held", "wanted", "lacking"),
    [
        ([rule("get", "", "pods"), rule("list", "", "pods")], rule("get list", "", "pods"), []),
        (EVERYTHING, rule("*", "*", "*"), []),
        (EVERYTHING, urls("/a", "*"), []),
        ([rule("get list watch create", "", "pods")], rule("*", "", "pods"), [rule("*", "", "pods")]),
        ([rule("get", "", "pods")], rule("get", "", "pods secrets"), [rule("get", "", "secrets")]),
        ([rule("get", "", "secrets", "a")], rule("get", "", "secrets"), [rule("get", "", "secrets")]),
        ([rule("get", "", "secrets")], rule("get", "", "secrets", "a b"), []),
        ([rule("get", "", "secrets", "a")], rule("get", "", "secrets", "a b"), [rule("get", "", "secrets", "b")]),
        ([rule("get", "", "*/scale")], rule("get", "", "rc/scale"), []),
        ([rule("get", "", "pods")], rule("get", "", "pods/log"), [rule("get", "", "pods/log")]),
        ([urls("/api/*")], urls("/api/v1", "/api/v1/*", "/apis"), [urls("/apis")]),
    ],
)
def test_nobody_holds_what_no_rule_of_theirs_covers(held: list[Rule], wanted: Rule, lacking: list[Rule]) -> None:
    assert missing(held, [wanted]) == lacking


def test_missing_rights_are_listed_by_resource_with_all_their_verbs() -> None:
    lacking = missing([], [rule("get list", ",apps", "pods"), rule("create", "", "pods")])
    assert [str(one) for one in compact(lacking)] == [
        '{APIGroups:[""], Resources:["pods"], Verbs:["create" "get" "list"]}',
        '{APIGroups:["apps"], Resources:["pods"], Verbs:["get" "list"]}',
    ]
