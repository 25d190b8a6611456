"""The shared proxy and the mesh: one team cannot take, change or enter the other team's traffic."""

from __future__ import annotations

import json

import grpc
import pytest

from steersman.document import Document
from steersman.v1.streams_pb2 import InspectStart, StreamFrame
from steersman.v1.streams_pb2_grpc import StreamsStub
from steersman_common.network import mesh
from tests.e2e.raised import Lab, deployment, eventually, pod, service
from tests.e2e.teams.team import Team


def ingress(name: str, host: str, backend: str = "web", annotations: dict[str, str] | None = None) -> Document:
    paths = [{"path": "/", "pathType": "Prefix", "backend": {"service": {"name": backend, "port": {"number": 80}}}}]
    nginx = {f"nginx.ingress.kubernetes.io/{key}": value for key, value in (annotations or {}).items()}
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "annotations": nginx},
        "spec": {"rules": [{"host": host, "http": {"paths": paths}}]},
    }


def alias(name: str, target: str) -> Document:
    spec = {"type": "ExternalName", "externalName": target, "ports": [{"port": 80}]}
    return {"apiVersion": "v1", "kind": "Service", "metadata": {"name": name}, "spec": spec}


def host_of(team: Team) -> str:
    return f"{team.namespace}.example"


def page(lab: Lab, host: str, proxy: str = "") -> str:
    """What the proxy of the node with this address serves; by default that of the first node."""
    url = f"http://{proxy or lab.topology.workers[0].address}/"
    return lab.on(lab.members[0], f"curl -s -m 5 -H 'Host: {host}' {url}", check=False)


def fetch(team: Team, address: str) -> str:
    """The headers and body that the team's pod gets."""
    return team.steer("exec", "client", "--", "sh", "-c", f"timeout 2 wget -q -S -O - http://{address}/ 2>&1 || true")


def events(lab: Lab, team: Team, reason: str) -> set[str]:
    """The names of the team's objects that have an event."""
    listed = lab.client.list("events", team.namespace, fields=f"reason={reason}")
    return {event["involvedObject"]["name"] for event in listed.items}


@pytest.fixture(scope="module", autouse=True)
def sites(lab: Lab, owner: Team, other: Team) -> None:
    """Each team serves its marker at its own host."""
    for team in (owner, other):
        script = f"mkdir /www; echo {team.marker} >/www/index.html; httpd -f -p 8080 -h /www"
        team.apply(deployment("web", 1, script), pod("client"), service("web"), ingress("web", host_of(team)))
    for team in (owner, other):
        lab.wait_ready(team.namespace, "client")
        eventually(lambda team=team: team.marker in page(lab, host_of(team)), "the team's site is served")  # type: ignore[misc]


def test_the_other_team_cannot_take_a_host(lab: Lab, owner: Team, other: Team) -> None:
    other.apply(
        ingress("copy", host_of(owner)),
        ingress("canary", host_of(owner), annotations={"canary": "true", "canary-weight": "100"}),
        ingress("free", f"free.{host_of(other)}"),
    )
    eventually(lambda: other.marker in page(lab, f"free.{host_of(other)}"), "the proxy has the new Ingresses")
    eventually(lambda: events(lab, other, "HostConflict") == {"copy", "canary"}, "the conflicts are reported")
    assert owner.marker in page(lab, host_of(owner))


def test_the_other_team_cannot_change_or_bypass_a_mesh_service(lab: Lab, owner: Team, other: Team) -> None:
    address = f"web.{owner.namespace}"

    def route(team: Team) -> Document:
        header = {
            "type": "ResponseHeaderModifier",
            "responseHeaderModifier": {"add": [{"name": team.marker, "value": "1"}]},
        }
        parent = {"group": "", "kind": "Service", "name": "web", "namespace": owner.namespace}
        rule = {"filters": [header], "backendRefs": [{"name": "web", "port": 80}]}
        return {
            "apiVersion": "gateway.networking.k8s.io/v1",
            "kind": "HTTPRoute",
            "metadata": {"name": "web"},
            "spec": {"parentRefs": [parent], "rules": [rule]},
        }

    (server,) = lab.wait_count(owner.namespace, "app=web", 1)
    assert owner.marker in fetch(other, f"{server.status.pod_ip}:8080")
    owner.steer("label", "service", "web", f"{mesh.LABEL}={mesh.STRICT}")
    try:  # the role `edit` does not include the Gateway API
        lab.apply(route(other), namespace=other.namespace)
        lab.apply(route(owner), namespace=owner.namespace)
        eventually(lambda: f"{owner.marker}: 1" in fetch(owner, address), "the owner's route is followed")
        assert other.marker not in fetch(owner, address)
        eventually(lambda: owner.marker not in fetch(other, f"{server.status.pod_ip}:8080"), "the mesh is strict")
    finally:
        owner.steer("label", "service", "web", f"{mesh.LABEL}-")


@pytest.mark.release
def test_the_proxy_does_not_carry_the_other_team_past_a_network_policy(lab: Lab, owner: Team, other: Team) -> None:
    (server,) = lab.wait_count(owner.namespace, "app=web", 1)
    target, through = f"web.{owner.namespace}.svc.cluster.local", f"through.{host_of(other)}"
    other.apply(alias("theirs", target), ingress("through", through, "theirs"))
    eventually(lambda: owner.marker in page(lab, through), "without a policy the Service is open to all")
    policy = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}
    owner.apply(
        {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "own"}, "spec": policy}
    )
    try:
        eventually(lambda: owner.marker not in fetch(other, f"{server.status.pod_ip}:8080"), "the policy is enforced")
        other.apply(ingress("later", f"later.{host_of(other)}", "theirs"), ingress("last", f"last.{host_of(other)}"))
        node = server.status.host_ip  # the policy itself stops the proxies of other nodes
        eventually(lambda: other.marker in page(lab, f"last.{host_of(other)}", node), "the proxy has the new Ingresses")
        assert owner.marker not in page(lab, f"later.{host_of(other)}", node)
        eventually(lambda: owner.marker not in page(lab, through, node), "the earlier route is closed too")
        assert owner.marker in page(lab, host_of(owner), node)
    finally:
        owner.steer("delete", "networkpolicy", "own")


def why(team: Team, *question: str) -> str:
    return team.steer("why", *question, "-o", "json")


@pytest.mark.release
def test_why_follows_a_url_only_for_its_owner(owner: Team, other: Team) -> None:
    url = f"http://shop.{host_of(owner)}/"
    namespaces = other.namespace, owner.namespace
    before = {namespace: json.loads(why(other, "-n", namespace, url)) for namespace in namespaces}
    owner.apply(ingress("shop", f"shop.{host_of(owner)}"))
    eventually(
        lambda: "routed by Ingress shop to Service web, and returns 200" in why(owner, url), "the URL is followed"
    )
    assert "has nothing at /missing" in why(owner, f"{url}missing")
    for namespace in namespaces:
        answer = json.loads(why(other, "-n", namespace, url))
        assert "has no route that you may read" in answer["answer"]
        assert answer["answer"] == before[namespace]["answer"]
        assert answer.get("findings") == before[namespace].get("findings")


@pytest.mark.release
def test_why_connects_only_from_the_callers_pods_and_hides_the_other_teams_policies(
    lab: Lab, owner: Team, other: Team
) -> None:
    own = ("svc/web", "--from", "pod/client")
    eventually(
        lambda: '"Service web accepts connections from pod client on port 80."' in why(owner, *own), "it connects"
    )
    assert "you may not read pods" in why(other, "svc/web", "--from", f"{owner.namespace}/client")
    across = ("-n", owner.namespace, "svc/web", "--from", f"{other.namespace}/client")
    assert "Forbidden" in other.run("why", *across).stderr

    def grant(*resources: str) -> None:
        metadata, api = {"name": "guest"}, "rbac.authorization.k8s.io"
        rules = [{"apiGroups": [""], "resources": resources, "verbs": ["get", "list"]}]
        binding = {"roleRef": {"apiGroup": api, "kind": "Role", "name": "guest"}, "subjects": [subject]}
        lab.apply(
            {"apiVersion": f"{api}/v1", "kind": "Role", "metadata": metadata, "rules": rules},
            {"apiVersion": f"{api}/v1", "kind": "RoleBinding", "metadata": metadata, **binding},
            namespace=owner.namespace,
        )

    subject = {"kind": "User", "name": other.namespace}
    (server,) = lab.wait_count(owner.namespace, "app=web", 1)
    policy = {"metadata": {"name": owner.marker}, "spec": {"podSelector": {}}}
    owner.apply({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", **policy})
    try:
        grant("services")
        eventually(
            lambda: f"NetworkPolicy {owner.marker} blocks the incoming" in why(owner, *own), "the policy is named"
        )
        answer = why(other, *across)
        assert "fails (timed out), and you may not read the pods and policies" in answer
        assert not any(secret in answer for secret in (owner.marker, server.name, server.status.pod_ip))
        grant("services", "pods")
        eventually(lambda: "you may not create pods/exec" in why(other, "-n", owner.namespace, *own), "nothing is sent")
    finally:
        owner.steer("delete", "networkpolicy", owner.marker)
        lab.client.delete("rolebindings", "guest", owner.namespace)


def test_only_members_may_put_questions_to_agents(lab: Lab) -> None:
    pki = lab.topology.directory / "pki"
    credentials = grpc.ssl_channel_credentials(
        *((pki / name).read_bytes() for name in ("ca.crt", "admin.key", "admin.crt"))
    )
    with grpc.secure_channel(f"127.0.0.1:{lab.topology.grpc_port}", credentials) as channel:
        call = StreamsStub(channel).Inspect(iter([StreamFrame(inspect=InspectStart(node=lab.nodes[0]))]))
        with pytest.raises(grpc.RpcError, match="only members"):
            list(call)
