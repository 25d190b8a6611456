"""The checks of the mesh, which run in labs of each IP family."""

from __future__ import annotations

from steersman.types import Node
from steersman_common.network import mesh, tracing
from steersman_common.network.ipfamilies import host_port
from steersman_node.envoy import sandbox
from tests.e2e.raised import Lab, deployment, eventually, pod, service

ASK = "timeout 5 wget -q -S -O - http://{}/ 2>&1"


def check_mesh(lab: Lab, namespace: str) -> None:
    first, second = lab.nodes[:2]
    web = service("web")
    web["metadata"]["labels"] = {mesh.LABEL: mesh.STRICT}
    collector = service("otel")
    collector["metadata"]["labels"] = {tracing.LABEL: "true"}
    lab.apply(
        web,
        collector,
        deployment("web", 2, nodeSelector={"kubernetes.io/hostname": second}),
        pod("client", node=first),
        namespace=namespace,
    )
    lab.wait_ready(namespace, "client")
    (one, _) = lab.wait_count(namespace, "app=web", 2)

    def ready() -> bool:
        return all(node.condition("MeshReady") for node in lab.client.list(Node) if node.name in lab.nodes)

    eventually(ready, "all proxies take part")

    def ask(where: str = "web") -> str:
        return lab.in_pod(namespace, "client", f"{ASK.format(where)} || true")

    eventually(lambda: "says web" in ask(), "the Service answers through the mesh")
    assert "says web" not in ask(host_port(one.status.pod_ips[-1].ip, 8080)), "past the mesh nobody comes to its pods"

    lab.apply(pod("latecomer", node=first), namespace=namespace)  # it is in no Service, so nothing else changes
    lab.wait_ready(namespace, "latecomer")
    eventually(
        lambda: "says web" in lab.in_pod(namespace, "latecomer", f"{ASK.format('web')} || true"),
        "a pod that starts later gets an identity",
    )

    only_pods = {  # so requests pass only if Envoy connects from the client's network namespace
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": {"name": "only-pods"},
        "spec": {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]},
    }
    lab.apply(only_pods, pod("late", node=first), namespace=namespace)
    lab.wait_ready(namespace, "late")
    late = f"{ASK.format('web')} || true"
    eventually(lambda: "says web" in lab.in_pod(namespace, "late", late), "Envoy's sandbox sees a new pod's namespace")
    users = lab.on(first, "grep -ls '^Name:.envoy' /proc/[0-9]*/status | xargs grep -h ^Uid:")
    assert set(users.split()) == {"Uid:", str(sandbox.USER)}

    header = {
        "type": "ResponseHeaderModifier",
        "responseHeaderModifier": {"add": [{"name": "x-routed", "value": "yes"}]},
    }
    route = {
        "apiVersion": "gateway.networking.k8s.io/v1",
        "kind": "HTTPRoute",
        "metadata": {"name": "web"},
        "spec": {
            "parentRefs": [{"group": "", "kind": "Service", "name": "web"}],
            "rules": [{"filters": [header], "backendRefs": [{"name": "web", "port": 80}]}],
        },
    }
    lab.apply(route, namespace=namespace)
    eventually(lambda: "x-routed: yes" in ask(), "the route is followed")
    eventually(
        lambda: "x-routed: yes" in lab.in_pod(namespace, one.name, f"{ASK.format('web')} || true"), "on both nodes"
    )
    own_calls = lab.in_pod(namespace, one.name, f"for i in $(seq 16); do {ASK.format('web')}; done; true")
    assert own_calls.count("x-routed: yes") == own_calls.count("says web") == 16, "an endpoint's own calls are routed"
    page = lab.page(f"/api/v1/nodes/{first}/proxy/metrics/envoy")
    assert f'envoy_route="httproute/{namespace}/web"' in page
    metrics = lab.page(f"/api/v1/nodes/{second}/proxy/metrics/envoy")
    assert "envoy_listener_ssl_handshake" in metrics, "between the nodes by TLS"
