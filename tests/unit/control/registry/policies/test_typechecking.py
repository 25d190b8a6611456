"""What a policy's status reports about its expressions."""

from __future__ import annotations

from typing import Any

from steersman_control.registry import REGISTRY
from steersman_control.registry.policies.typechecking import warnings


def warnings_of(*plurals: str, **validation: str) -> list[dict[str, Any]]:
    rule = {"apiGroups": ["apps"], "apiVersions": ["v1"], "resources": list(plurals), "operations": ["CREATE"]}
    return warnings({"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]}, REGISTRY.resources)


def test_expressions_are_held_against_the_kinds_that_a_policy_names() -> None:
    assert warnings_of("deployments", expression="object.spec.replicas > 1") == []
    text = "'wants more than ' + object.spec.replicas"
    first, second = warnings_of("deployments", expression="object.spec.replicas > '1'", messageExpression=text)
    assert first["fieldRef"] == "spec.validations[0].expression"
    assert "found no matching overload for '_>_' applied to '(int, string)'" in first["warning"]
    assert second["fieldRef"] == "spec.validations[0].messageExpression"
    (warning,) = warnings_of("deployments", "daemonsets", expression="object.spec.replicas > 1")
    assert "apps/v1, Kind=DaemonSet: " in warning["warning"]
    assert "Kind=Deployment" not in warning["warning"]


def test_rules_for_any_kind_are_held_against_none() -> None:
    assert warnings_of("*", expression="object.spec.absent") == []
