from typing import Any

import pytest

from steersman.types import Pod
from steersman_cli.commands.admin._kubeletrules import effects


@pytest.mark.parametrize(
    ("container", "spec", "effect"),
    [
        ({"volumeMounts": [{"name": "v", "mountPath": "/v", "subPathExpr": "$(A)"}]}, {}, "variable in $(A) is empty"),
        ({"livenessProbe": {"exec": {"command": ["kill -0 $$"]}}}, {}, "$$ would become $"),
        ({"securityContext": {"capabilities": {"add": ["ALL"], "drop": ["ALL"]}}}, {}, "would lose its capabilities"),
        ({"lifecycle": {"postStart": {"exec": {"command": ["true"]}}}}, {}, "postStart hook of first"),
        ({}, {"nodeSelector": {"disk": "hdd"}}, "does not select node-1"),
    ],
)
def test_each_affected_setting_is_named_once(container: Any, spec: Any, effect: str) -> None:
    containers = [{"name": "first", **container}, {"name": "last"}]
    pod = Pod.from_dict({"spec": {"nodeName": "node-1", "containers": containers, **spec}})
    (message,) = effects(pod, {"disk": "ssd"})
    assert effect in message
