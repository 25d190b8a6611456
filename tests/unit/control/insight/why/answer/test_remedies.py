"""A fix addresses the real cause, is complete, and does not harm other workloads."""

import pytest

from steersman_common.nodes.inspections import ListSockets, Socket, Sockets
from steersman_common.pods import podfeatures
from tests.unit.control.insight.why.situations import RUNNING, measured_application, running
from tests.unit.control.insight.why.world import Scene, node, pod, waiting

SYSCTL = (
    'forbidden sysctl: "net.ipv4.ip_forward" not allowlisted: '
    "start the node's agent with --allowed-unsafe-sysctls=net.ipv4.ip_forward"
)


@pytest.mark.parametrize(
    ("key", "value", "meant", "command"),
    [
        ("kubernetes.io/arch", "x86_64", "amd64", "steer why pod/web --fix -n default"),
        ("kubernetes.io/arch", "arm64", None, ""),
        ("kubernetes.io/hostname", "node-3", None, ""),
        ("disk", "SSD", "ssd", "steer why pod/web --fix -n default"),
        ("disk", "nvme", None, "steer label node node-2 disk=nvme"),
    ],
)
def test_a_node_label_is_never_overwritten(key, value, meant, command):
    world = Scene()
    world.put(node(labels={"kubernetes.io/arch": "amd64", "disk": "ssd"}))
    world.put(node("node-2", labels={"kubernetes.io/arch": "amd64"}))
    world.put(pod(on="", nodeSelector={key: value}))
    answer = world.why("Pod", "web")
    assert (answer.patch and answer.patch.body["spec"]["nodeSelector"][key], answer.command) == (meant, command)


def test_the_taint_of_a_node_condition_is_not_removed():
    world = Scene()
    world.put(node(taints=[{"key": "node.kubernetes.io/disk-pressure", "effect": "NoSchedule"}]))
    world.put(pod(on=""))
    assert world.why("Pod", "web").command == "steer why node/node-1"


@pytest.mark.parametrize(
    ("spec", "event", "cause", "fix"),
    [
        ({}, ("AllocationFailed", 'Failed to allocate IP for "default/web": all in use'), "all in use", "extend"),
        ({}, ("NoLoadBalancerAddresses", "No addresses: set the flag"), "no addresses: set the flag", "extend"),
        ({"loadBalancerIP": "192.0.2.9"}, None, "192.0.2.9", "request another"),
        ({"loadBalancerClass": "example.com/lb"}, None, "example.com/lb", "controller"),
    ],
)
def test_why_a_load_balancer_has_no_address(spec, event, cause, fix):
    world = measured_application(service={"type": "LoadBalancer", **spec})
    if event:
        world.event("Service", "web", *event)
    answer = world.why("Service", "web")
    assert cause in answer.cause
    assert fix in answer.fix


def test_a_repaired_value_is_followed_by_a_restart_of_its_readers():
    world = running("aHVudGVyMgo=")
    world.put(pod("unrelated", ready=True))
    for answer in (world.why("Deployment", "web"), world.why("Secret", "db")):
        assert answer.patch.next_steps == ("steer rollout restart deployment/web -n default",)


@pytest.mark.parametrize(
    ("reason", "fix"),
    [
        ("SysctlForbidden", "remove the sysctl"),
        ("AppArmor", "appArmorProfile"),
        ("OutOfcpu", "lower the request"),
        ("PodOSNotSupported", "os.name"),
        ("NodeShutdown", "check the node"),
        ("Unheard", "check the node"),
    ],
)
def test_a_rejected_pod_gets_the_advice_for_its_reason(reason, fix):
    world = running()
    world.put(pod(status={"phase": "Failed", "reason": reason}))
    assert fix in world.why("Pod", "web").fix


def test_a_forbidden_sysctl_is_explained_before_and_after_the_rejection():
    world = running()
    world.put(pod("failed", status={"phase": "Failed", "reason": "SysctlForbidden", "message": SYSCTL}))
    world.put(pod("next"))
    world.event("Pod", "next", "BackOff", f"Back-off 10s before rejecting another pod: {SYSCTL}", cause=SYSCTL)
    for answer in (world.why("Pod", "failed"), world.why("Pod", "next")):
        assert answer.cause == SYSCTL


def test_an_unsupported_field_is_stated_apart_from_its_fix():
    world = running()
    claims = [{"name": "gpu", "resourceClaimName": "gpu"}]
    message = podfeatures.why_waiting(podfeatures.missing({"resourceClaims": claims}))
    world.put(pod(state=waiting(podfeatures.UNSUPPORTED, message), resourceClaims=claims))
    answer = world.why("Pod", "web")
    assert answer.cause == "the pod needs spec.resourceClaims, which Steersman does not implement"
    assert answer.fix.startswith("remove it from the pod or its template, together with")


@pytest.mark.parametrize("address", ["0.0.0.0", "::1"])
def test_a_probe_of_an_ipv6_pod_needs_an_ipv6_listener(address):
    world = running()
    container = {"readinessProbe": {"tcpSocket": {"port": 80}}}
    world.put(pod("web", RUNNING, container=container, status={"podIP": "fd00::2"}))
    world.event("Pod", "web", "Unhealthy", "Readiness probe failed: connection refused", container="c")
    world.later(60)
    world.agents.replies[ListSockets] = Sockets((Socket("TCP", address, 80),))
    assert world.why("Pod", "web").fix.endswith("listen on ::")
