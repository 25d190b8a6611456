"""Which requests a policy logs, and how much of them."""

from __future__ import annotations

import pytest

from steersman_control.api.audit.policy import (
    METADATA,
    NONE,
    RECEIVED,
    REQUEST,
    REQUEST_RESPONSE,
    Attributes,
    read_policy,
)
from steersman_control.ca.identity import Caller

ANN = Caller("ann", frozenset(("dev", "system:authenticated")))

POLICY = """
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [RequestReceived]
rules:
- level: None
  users: [system:kube-proxy]
  verbs: [watch]
- level: None
  nonResourceURLs: ["/healthz*", /version]
- level: Request
  resources:
  - {group: "", resources: [configmaps], resourceNames: [special]}
  namespaces: [kube-system]
- level: RequestResponse
  resources:
  - {group: "", resources: ["pods/*"]}
  - {group: apps}
  omitStages: [Panic]
  omitManagedFields: true
- level: Request
  userGroups: [dev]
- level: Metadata
"""


def attributes(verb: str = "get", resource: str = "", **more: str) -> Attributes:
    caller = Caller(more.pop("user")) if "user" in more else ANN
    return Attributes(caller, verb, more.pop("path", "/x"), resource=resource, **more)


@pytest.mark.parametrize(
    ("request_", "level"),
    [
        (attributes("watch", "endpoints", user="system:kube-proxy"), NONE),
        (attributes("list", "endpoints", user="system:kube-proxy"), METADATA),
        (attributes(path="/healthz/etcd?verbose"), NONE),
        (attributes(path="/version"), NONE),
        (attributes(path="/version/", user="bob"), METADATA),
        (attributes("get", "configmaps", namespace="kube-system", name="special", user="bob"), REQUEST),
        (attributes("get", "configmaps", namespace="kube-system", name="plain", user="bob"), METADATA),
        (attributes("get", "configmaps", namespace="default", name="special", user="bob"), METADATA),
        (attributes("get", "pods"), REQUEST_RESPONSE),
        (attributes("create", "pods", subresource="exec"), REQUEST_RESPONSE),
        (attributes("create", "deployments", group="apps"), REQUEST_RESPONSE),
        (attributes("create", "deployments", group="apps", subresource="scale"), REQUEST_RESPONSE),
        (attributes("create", "services"), REQUEST),
        (attributes("create", "services", user="bob"), METADATA),
    ],
)
def test_the_first_rule_that_matches_decides(request_: Attributes, level: str) -> None:
    assert read_policy(POLICY).verdict(request_).level == level


def test_stages_are_left_out_by_the_policy_and_by_the_rule() -> None:
    verdict = read_policy(POLICY).verdict(attributes("get", "pods"))
    assert verdict.omit_stages == {RECEIVED, "Panic"}
    assert verdict.omit_managed_fields


def test_secrets_are_logged_whole_only_by_their_name() -> None:
    everything = read_policy("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: RequestResponse}]}")
    named = read_policy(
        "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: "
        '[{level: RequestResponse, resources: [{group: "", resources: [secrets]}]}]}'
    )
    assert everything.verdict(attributes("get", "configmaps")).level == REQUEST_RESPONSE
    for secret in (
        attributes("get", "secrets"),
        attributes("create", "serviceaccounts", subresource="token"),
        attributes("create", "tokenreviews", group="authentication.k8s.io"),
    ):
        assert everything.verdict(secret).level == METADATA
    assert named.verdict(attributes("get", "secrets")).level == REQUEST_RESPONSE


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("kind: Policy", "apiVersion"),
        ("{apiVersion: audit.k8s.io/v1, kind: Other}", "kind must be Policy"),
        ("{apiVersion: audit.k8s.io/v1, kind: Policy}", "at least one"),
        ("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: All}]}", r"rules\[0\].level"),
        ("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None, user: [a]}]}", "unknown user"),
        ("{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None, omitStages: [Done]}]}", "Done"),
        (
            "{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: None, nonResourceURLs: [a*b]}]}",
            "must begin with /",
        ),
        ("[", "invalid YAML"),
    ],
)
def test_a_policy_that_cannot_be_meant_is_refused(text: str, why: str) -> None:
    with pytest.raises(ValueError, match=why):
        read_policy(text)
