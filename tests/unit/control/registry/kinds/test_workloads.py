"""Mistakes in workloads that Kubernetes accepts, and that would go wrong later."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import prepare_update

CHANGED = "steersman.io/schedule-changed"


@pytest.mark.parametrize(
    ("length", "replicas", "accepted"), [(61, 10, True), (61, 11, False), (62, 1, False), (63, 0, True)]
)
def test_a_statefulsets_name_leaves_room_for_the_ordinal(
    client: Any, deployment: Any, length: int, replicas: int, accepted: bool
) -> None:
    spec = {**deployment["spec"], "replicas": replicas}
    document = {**deployment, "kind": "StatefulSet", "metadata": {"name": "d" * length}, "spec": spec}
    if accepted:
        assert client.create(document)["spec"]["replicas"] == replicas
    else:
        with pytest.raises(ApiError, match="the pods' host names"):
            client.create(document)


@pytest.mark.parametrize(
    ("change", "recorded"),
    [({"schedule": "0 4 * * *"}, True), ({"timeZone": "Europe/Paris"}, True), ({"suspend": True}, False)],
)
def test_the_time_of_a_schedules_change_is_recorded_and_survives_a_replace(
    client: Any, pod: Any, change: Any, recorded: bool
) -> None:
    template = {"spec": {"template": {"spec": {**pod["spec"], "restartPolicy": "Never"}}}}
    spec = {"schedule": "0 3 * * *", "jobTemplate": template}
    stored = client.create({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "tick"}, "spec": spec})
    for _ in range(2):
        sent = copy.deepcopy(stored)
        sent["spec"] |= change
        sent["metadata"].pop("annotations", None)
        prepare_update(client.resource(sent), sent, stored, client.context)
        assert sent["metadata"].get("annotations") == ({CHANGED: client.context.timestamp} if recorded else None)
        stored = sent
