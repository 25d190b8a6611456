"""The objects that a pod refers to."""

import json

from steersman_control.sessions.documents import PodDocument


def test_a_node_is_sent_the_configuration_of_ephemeral_containers():
    debugger = {"name": "debug", "envFrom": [{"secretRef": {"name": "a"}}, {"configMapRef": {"name": "b"}}]}
    spec = {"nodeName": "n", "containers": [{"name": "app"}], "ephemeralContainers": [debugger]}
    pod = PodDocument.decode(json.dumps({"metadata": {"name": "web", "namespace": "shop"}, "spec": spec}))
    assert (pod.secrets, pod.config_maps) == (("shop/a",), ("shop/b",))
