"""A rejection is recognized by Kubernetes' phrases, which no name can contain."""

import pytest

from steersman_control.insight.why.observe.access import refusals
from tests.unit.control.insight.why.situations import deployed
from tests.unit.control.insight.why.world import Scene, texts

NAMES = ("webhook", "denied", "immutable", "found")
MESSAGES = {
    'pods "a" is forbidden: failed quota: NAME: must specify requests.cpu for: NAME': "quota-requires-resource",
    'pods "NAME" is forbidden: exceeded quota: NAME, requested: pods=1, used: pods=1, limited: pods=1': "quota-exceeded",
    'pods "a" is forbidden: violates PodSecurity "baseline:latest": privileged (container "NAME")': "pod-security-violation",
    'pods "NAME" is forbidden: maximum cpu usage per Container is 1, but limit is 2': "limit-range-violation",
    'Pod "NAME" is invalid: spec.containers[0].image: Required value': "request-rejected",
    'admission webhook "NAME" denied the request: no': "webhook-denied",
    'Internal error occurred: failed calling webhook "NAME": failed to call webhook: refused': "webhook-unreachable",
    'Internal error occurred: failed calling webhook "a": failed to call webhook: access denied': "webhook-unreachable",
    "conversion webhook for NAME.example/v1, Kind=Shop failed: refused": "webhook-unreachable",
}


@pytest.mark.parametrize(("message", "code"), MESSAGES.items())
def test_a_name_changes_neither_the_cause_nor_the_fix(message, code):
    view = Scene().view()
    expected = refusals.explain(view, "default", message.replace("NAME", "shop"))
    assert expected.cause.code == code
    for name in NAMES:
        explanation = refusals.explain(view, "default", message.replace("NAME", name))
        assert explanation.cause.code == code, name
        assert str(explanation.remedy) == str(expected.remedy).replace("shop", name)


def test_a_missing_account_is_not_blamed_for_a_message_that_only_contains_its_name():
    world = Scene()
    deployed(world)
    message = 'pods "robot" is forbidden: pod rejected: RuntimeClass "robot" not found'
    world.event("ReplicaSet", "web-1", "FailedCreate", message)
    assert "ServiceAccount" not in world.why("Deployment", "web").cause


def test_the_label_of_a_hidden_namespace_is_not_shown_as_unset():
    world = Scene()
    deployed(world)
    message = 'pods "a" is forbidden: violates PodSecurity "baseline:latest": privileged (container "web")'
    world.event("ReplicaSet", "web-1", "FailedCreate", message)
    assert "<none>" in texts(world.why("Deployment", "web"))
    world.forbidden.add("namespaces")
    assert "<none>" not in texts(world.why("Deployment", "web"))
