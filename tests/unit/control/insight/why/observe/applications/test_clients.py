"""`--from` names the first step that fails, and draws no conclusion from a step that was not checked."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_common.checks.findings import HOST_CHECK_FAILED, HOST_CHECKED
from steersman_common.network.networkpolicies import INTERNAL_NETWORK
from steersman_common.nodes.inspections import Connect, ListSockets, Lookup, Outcome, Resolve, Socket, Sockets
from tests.unit.control.insight.why.situations import LOST, OK, WEB, client_and_service, resolution
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, texts

DENY_ALL = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: shut}, spec: {podSelector: {}}}"
ON_LOOPBACK = Sockets((Socket("TCP", "127.0.0.1", 80),), {80: Outcome.REFUSED})


def test_success_lists_the_steps_and_only_the_service_and_its_pod_are_contacted() -> None:
    world = client_and_service()
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, answer.answer) == ("fine", "Service web accepts connections from pod shell on port 80.")
    assert all(step in texts(answer) for step in ("web is 10.96.0.7", "connected to pod web-1", "each listens"))
    assert Connect("default", "shell", (("10.0.0.1", 80), ("10.96.0.7", 80))) in world.agents.asked


@pytest.mark.parametrize(
    ("client", "replies", "cause"),
    [
        (
            {"hostNetwork": True},
            {Resolve: resolution(Lookup.OTHER_NAMESERVER)},
            "without dnsPolicy ClusterFirstWithHostNet",
        ),
        (
            {"dnsPolicy": "Default"},
            {Resolve: resolution(Lookup.FULL_NAME_ONLY, "10.96.0.7")},
            "lacks the cluster's search",
        ),
        ({}, {Resolve: resolution(Lookup.HOSTS_FILE, "10.0.1.2")}, "the pod's own hostname"),
        ({}, {Resolve: resolution(Lookup.NO_RESPONSE), Connect: [LOST, LOST]}, "does not respond on node node-2"),
        ({}, {Connect: [LOST, LOST]}, "packets are lost between the nodes node-2 and node-1"),
        ({}, {Connect: [OK, LOST]}, "the Service's rules on node node-2 do not work"),
        ({}, {Connect: [Outcome.REFUSED] * 2, ListSockets: ON_LOOPBACK}, "only on localhost"),
    ],
)
def test_the_first_failing_step_is_the_cause(client: dict[str, Any], replies: dict[type, Any], cause: str) -> None:
    world = client_and_service(client)
    world.agents.replies |= replies
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, cause in answer.cause) == ("wrong", True), answer.answer


def test_a_policy_is_named_only_to_those_who_may_read_it_and_the_network_is_not_blamed_instead() -> None:
    world = client_and_service()
    world.put(DENY_ALL)
    world.agents.replies[Connect] = [LOST, LOST]
    assert world.why("Service", "web", client="shell").remedy.endswith("steer edit networkpolicy/shut -n default")
    world.forbidden = {"networkpolicies"}
    answer = world.why("Service", "web", client="shell")
    assert "a NetworkPolicy or the network drops it, and you may not list" in answer.cause
    assert "shut" not in texts(answer)


def test_an_internal_network_explains_why_a_pods_own_node_refuses_it() -> None:
    world = client_and_service()
    world.put(pod("web-1", on="node-2", ready=True, labels=WEB, hostNetwork=True, status={"podIP": "10.0.0.1"}))
    world.put(DENY_ALL.replace("name: shut", f"name: shut, annotations: {{{INTERNAL_NETWORK}: 'true'}}"))
    world.agents.replies[Connect] = [Outcome.REFUSED] * 2
    answer = world.why("Service", "web", client="shell")
    assert "NetworkPolicy shut" in answer.cause, answer.answer


def test_agents_of_the_previous_release_give_no_verdict() -> None:
    world = client_and_service()
    world.agents.replies = {}
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, "no connection was tested" in answer.answer) == ("unknown", True)
    assert "name resolution: not checked, because the agent is too old" in texts(answer)
    assert "whose ports were not checked" in world.why("Service", "web").answer


def test_no_node_is_asked_without_the_rights() -> None:
    world = client_and_service()
    world.agents.forbidden = {"pods/exec", "pods/portforward"}
    assert world.why("Service", "web", client="shell").state == "unknown"
    assert not world.agents.asked


@pytest.mark.parametrize("spec", [{"selector": None}, {"type": "ExternalName", "externalName": "db.example"}])
def test_nothing_is_sent_to_addresses_that_a_services_author_chose(spec: dict[str, Any]) -> None:
    world = client_and_service(**spec)
    assert world.why("Service", "web", client="shell").state != "fine"
    assert not world.agents.asked


def test_a_ready_pod_that_does_not_listen_behind_its_service_is_not_called_healthy() -> None:
    world = client_and_service()
    world.agents.replies[ListSockets] = ON_LOOPBACK
    answer = world.why("Pod", "web-1")
    assert (answer.state, "only on localhost" in answer.cause) == ("wrong", True)


@pytest.mark.parametrize(
    ("holder", "cause"),
    [
        ({"foreign": True, "program": "nginx (pid 7)"}, ", and its port 80 is in use on node node-1 by nginx (pid 7)"),
        ({"container": "sidecar"}, ", and its port 80 is in use by container sidecar of the same pod"),
        ({"container": "c"}, ""),
    ],
)
def test_a_crash_is_explained_by_a_port_that_something_else_holds(holder: dict[str, Any], cause: str) -> None:
    world = Scene()
    world.put(pod("web", crashed(1), hostNetwork=True, container={"ports": [{"containerPort": 80}]}))
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "0.0.0.0", 80, **holder),))
    world.agents.forbidden = {"nodes/proxy"}
    assert world.why("Pod", "web").undecided  # it may have crashed for another reason
    world.logs["web"] = ["bind: Address already in use"]
    answer = world.why("Pod", "web")
    assert cause in answer.cause
    assert ("is in use" in answer.cause) == bool(cause)
    assert "stop" not in answer.fix
    assert world.agents.asked[0] == ListSockets("default", "web", (80,), owners=True, name_programs=False)


@pytest.mark.parametrize(
    ("ports", "line", "is_blamed"),
    [
        ([{"containerPort": 53}], "bind: Address already in use", True),
        ([], "dnsmasq: failed to create listening socket for port 53: Address in use", True),
        ([], "listen udp 0.0.0.0:53: bind: address already in use", True),
        ([], "12:53:01 listen tcp :80: bind: address already in use", False),
        ([{"containerPort": 53}], "listen tcp :80: bind: address already in use", False),
        ([{"containerPort": 53}], "bind myhost:8080: address already in use", False),
        ([{"containerPort": 53}], "::1#953: address in use", False),
        ([], "listen tcp *:53: bind: address already in use", True),
        ([{"containerPort": 53}], "listen tcp localhost:8080: bind: address already in use", False),
        ([{"containerPort": 53}], "error: bind on address ('0.0.0.0', 8080): address already in use", False),
        ([], "cannot bind to '0.0.0.0:53': Address already in use", True),
        ([], "12:00:53 main.go:53: listen tcp :80: address already in use", False),
        ([{"containerPort": 53}], "fatal: database is in use", False),
    ],
)
def test_the_clusters_dns_server_is_named_only_for_a_failed_bind_and_is_never_to_be_stopped(ports, line, is_blamed):
    world = Scene()
    world.put(pod("web", crashed(1), hostNetwork=True, container={"ports": ports}))
    world.logs["web"] = [line]
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", "10.96.0.10", 53, foreign=True, is_cluster=True),))
    answer = world.why("Pod", "web")
    assert ("the cluster's DNS server" in answer.cause, "hostPort" in answer.remedy) == (is_blamed, is_blamed)
    assert "stop" not in answer.remedy


def test_a_node_reports_a_missing_kernel_feature_until_its_checks_pass() -> None:
    world = Scene()
    world.put(node())
    world.event(
        "Node",
        "node-1",
        HOST_CHECK_FAILED,
        "",
        check="kernel",
        cause="NFS cannot work: nfs is not installed",
        fix="install it",
    )
    assert (
        "because on node node-1, NFS cannot work: nfs is not installed; install it"
        in world.why("Node", "node-1").answer
    )
    world.later(60)
    world.event("Node", "node-1", HOST_CHECKED, "Host checks passed", warning=False)
    assert "NFS" not in texts(world.why("Node", "node-1"))


def test_the_second_family_of_a_dual_stack_service_is_checked_too() -> None:
    world = client_and_service(clusterIPs=["10.96.0.7", "fd00::7"], ipFamilies=["IPv4", "IPv6"])
    assert "pod shell has no IPv6 address" in world.why("Service", "web", client="shell").answer
    for name, labels, ips in (("web-1", WEB, ("10.0.0.1", "fd00::1")), ("shell", {}, ("10.0.1.2", "fd00::2"))):
        world.put(pod(name, ready=True, labels=labels, status={"podIP": ips[0], "podIPs": [{"ip": ip} for ip in ips]}))
    assert "listens on port 80 only for IPv4" in world.why("Service", "web", client="shell").answer
    assert Connect("default", "shell", (("fd00::1", 80), ("fd00::7", 80))) in world.agents.asked


@pytest.mark.parametrize(("address", "severity"), [("0.0.0.0", "warning"), ("::", "")])
def test_a_dual_stack_service_needs_pods_that_listen_for_ipv6(address: str, severity: str) -> None:
    world = client_and_service(clusterIPs=["10.96.0.7", "fd00::7"], ipFamilies=["IPv4", "IPv6"])
    status = {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]}
    world.put(pod("web-1", ready=True, labels=WEB, status=status))
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", address, 80),), {80: OK})
    answer = world.why("Service", "web")
    assert (answer.severity, "only for IPv4" in answer.cause) == (severity, bool(severity))


def test_a_dual_stack_service_whose_pods_lack_ipv6_is_reported_without_a_client() -> None:
    world = client_and_service(clusterIPs=["10.96.0.7", "fd00::7"], ipFamilies=["IPv4", "IPv6"])
    assert "is unreachable over IPv6 because pod web-1 has no IPv6 address" in world.why("Service", "web").answer


@pytest.mark.parametrize(("block", "missing", "ip"), [("0.0.0.0/0", "IPv6", "fd00::7"), ("::/0", "IPv4", "10.96.0.7")])
def test_an_ip_block_of_the_other_family_is_pointed_out(block: str, missing: str, ip: str) -> None:
    world = client_and_service(clusterIP=ip, clusterIPs=[ip], ipFamilies=[missing])
    world.agents.replies[Resolve] = resolution(Lookup.RESOLVED, ip)
    for name, labels, ips in (("web-1", WEB, ("10.0.0.1", "fd00::1")), ("shell", {}, ("10.0.1.2", "fd00::2"))):
        world.put(pod(name, ready=True, labels=labels, status={"podIP": ips[0], "podIPs": [{"ip": ip} for ip in ips]}))
    world.agents.replies[Connect] = [LOST, LOST]
    spec = {"podSelector": {}, "policyTypes": ["Ingress"], "ingress": [{"from": [{"ipBlock": {"cidr": block}}]}]}
    world.put({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "in"}, "spec": spec})
    assert f"its ipBlocks have no {missing} range" in world.why("Service", "web", client="shell").answer


def test_the_steps_are_shown_although_the_pod_logs_errors() -> None:
    world = client_and_service()
    world.logs["web-1"] = ["ERROR: cannot open the index"] * 5
    answer = world.why("Service", "web", client="shell")
    assert "cannot open the index" in texts(answer)
    assert "connected to pod web-1" in texts(answer)
