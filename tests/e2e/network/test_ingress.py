"""The guestbook is opened from outside: at a host name through an Ingress, and through a Gateway with TLS."""

from __future__ import annotations

import datetime as dt
import subprocess

from steersman_node.envoy.secrets import self_signed
from tests.e2e.raised import Lab, deployment, eventually, service

HOST = "ingress.local"  # as the certificate says


def test_the_guestbook_opens_at_every_node(lab: Lab, namespace: str) -> None:
    lab.apply(service("frontend"), deployment("frontend", 2), namespace=namespace)
    pair = self_signed(dt.datetime.now(dt.UTC))
    strings = {"tls.crt": pair.chain.decode(), "tls.key": pair.key.decode()}
    backend = {"service": {"name": "frontend", "port": {"number": 80}}}
    paths = [{"path": "/", "pathType": "Prefix", "backend": backend}]
    tls = {"certificateRefs": [{"name": "cert"}]}
    listener = {"name": "https", "port": 8443, "protocol": "HTTPS", "hostname": HOST, "tls": tls}
    lab.apply(
        {
            "apiVersion": "v1",
            "kind": "Secret",
            "metadata": {"name": "cert"},
            "type": "kubernetes.io/tls",
            "stringData": strings,
        },
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "Ingress",
            "metadata": {"name": "guestbook"},
            "spec": {"rules": [{"host": f"{namespace}.example", "http": {"paths": paths}}]},
        },
        {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "Gateway",
            "metadata": {"name": "edge"},
            "spec": {"gatewayClassName": "steersman", "listeners": [listener]},
        },
        {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "guestbook"},
            "spec": {"parentRefs": [{"name": "edge"}], "rules": [{"backendRefs": [{"name": "frontend", "port": 80}]}]},
        },
        namespace=namespace,
    )
    lab.wait_count(namespace, "app=frontend", 2)

    def address() -> str:
        return lab.client.get("ingresses", "guestbook", namespace)["status"]["loadBalancer"]["ingress"][0]["ip"]

    def gateway_address() -> str:
        return lab.client.get("gateways", "edge", namespace)["status"]["addresses"][0]["value"]

    plain = f"curl -s -m 5 -H 'Host: {namespace}.example' http://%s/"
    secure = f"curl -s -m 5 --cacert /dev/stdin --resolve {HOST}:8443:%s https://{HOST}:8443/ <<'END'\n{pair.chain.decode()}END\n"

    def opens_here() -> bool:
        """On this machine, where its browser is."""
        for ask in (plain % address(), secure % gateway_address()):
            done = subprocess.run(["sh", "-c", ask], capture_output=True, text=True, check=False)
            assert "says frontend" in done.stdout, done
        return True

    eventually(opens_here, "the guestbook opens at the Ingress's address and at the Gateway's")
    assert gateway_address() != address()
    for node in lab.topology.workers:  # each node starts its proxy on its own
        eventually(
            lambda node=node: "says frontend" in lab.on(lab.members[0], plain % node.address, check=False),
            f"the guestbook opens at {node.name}",
        )
    repeated = f"for i in $(seq 10); do {plain % address()} || exit; done"
    assert lab.on(lab.topology.workers[0].name, repeated).count("says frontend") == 10, "at that address, from a node"
    eventually(
        lambda: "returns 200" in lab.run("why", f"https://{HOST}:8443/", "-n", namespace).stdout,
        "every node's proxy serves the Gateway too",
    )

    def admit(peer: dict) -> None:
        spec = {"podSelector": {}, "ingress": [{"from": [peer]}]}
        policy = {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "metadata": {"name": "p"},
            "spec": spec,
        }
        lab.apply(policy, namespace=namespace)

    def opens_at_all_nodes() -> bool:
        """Each proxy takes both pods in turn."""
        ask = plain.replace("-m 5", "-m 1")
        pages = [
            lab.on(lab.members[0], ask % node.address, check=False) for node in lab.topology.workers for _ in range(4)
        ]
        return all("says frontend" in page for page in pages)

    admit({"podSelector": {}})
    eventually(lambda: not opens_at_all_nodes(), "a policy keeps out the proxies of other nodes")
    assert "does not admit the other nodes' proxies" in lab.run("why", "ingress/guestbook", "-n", namespace).stdout
    admit({"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ingress-nginx"}}})
    eventually(opens_at_all_nodes, "a policy for ingress-nginx admits the proxies")
