"""What happens to an aggregated role's rules while no role matches it."""

from __future__ import annotations

import msgspec

from steersman_control.controllers.auth.clusterroleaggregation import NAME, View, has_rules_of_client, reconcile
from steersman_control.views.kinds import ClusterRole

RULE = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}


def role_written_by(manager):
    owner = {"manager": manager, "fieldsV1": {"f:rules": {}}}
    return {
        "metadata": {"name": "all", "uid": "1", "managedFields": [owner]},
        "aggregationRule": {"clusterRoleSelectors": [{"matchLabels": {"a": "b"}}]},
        "rules": [RULE],
    }


def intents_for(document, now):
    role = msgspec.convert(document, ClusterRole)
    return reconcile(View(role, (), has_rules_of_client(document)), now).intents


def test_a_clients_rules_stay(now):
    assert intents_for(role_written_by("helm"), now) == ()


def test_aggregated_rules_are_removed(now):
    (patch,) = intents_for(role_written_by(NAME), now)
    assert patch.patch == {"rules": []}
