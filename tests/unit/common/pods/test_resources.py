"""The scheduler, quotas, the agent and `describe node` agree on a pod's resources."""

import datetime as dt

import pytest

from steersman.types import Pod
from steersman_cli.commands.objects.descriptions.nodes import describe_node
from steersman_cli.commands.objects.descriptions.page import Page
from steersman_common.kubelet.allocations import pod_requests
from steersman_common.pods.resources import pod_totals
from steersman_control import registry
from steersman_control.admission.resourcequota import usage
from steersman_control.scheduler.pod import pod_info
from steersman_control.views import kinds as views


def requesting(cpu, **fields):
    return {"resources": {"requests": {"cpu": cpu}}, **fields}


def pod_document(spec, **status):
    spec = {"containers": [requesting("100m", name="app")], **spec}
    return {"metadata": {"name": "web", "namespace": "default"}, "spec": spec, "status": status}


NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
SIDECAR = requesting("2", name="sidecar", restartPolicy="Always")
INIT = requesting("1500m", name="init")
CASES = [
    ({"initContainers": [SIDECAR]}, 2100),
    ({"initContainers": [INIT]}, 1500),
    ({"initContainers": [INIT, SIDECAR]}, 2100),
    ({"initContainers": [SIDECAR, INIT]}, 3500),
    ({"overhead": {"cpu": "10m"}}, 110),
    (requesting("4", initContainers=[SIDECAR], overhead={"cpu": "10m"}), 4010),
]


@pytest.mark.parametrize(("spec", "millicores"), CASES)
def test_the_scheduler_the_agent_and_quotas_count_the_same(spec, millicores):
    document = pod_document(spec)
    info = pod_info(views.Pod.from_dict(document))
    assert pod_requests(Pod.from_dict(document))["cpu"] == millicores
    assert usage(registry.REGISTRY.find(kind="Pod"), document)["requests.cpu"] * 1000 == millicores
    assert (info.requests["cpu"], info.nonzero_cpu) == (millicores, millicores)


@pytest.mark.parametrize(("spec", "millicores"), CASES)
def test_describe_node_shows_the_pods_total(spec, millicores):
    page = Page()
    describe_node(page, {"metadata": {"name": "n"}, "spec": {}}, [pod_document(spec)], NOW)
    assert f" {millicores}m (0%)" in page.render()


def test_an_infeasible_resize_is_neither_scored_nor_described():
    condition = {"type": "PodResizePending", "status": "True", "reason": "Infeasible"}
    status = requesting("50m", name="app", allocatedResources={"cpu": "50m"})
    document, page = pod_document({}, conditions=[condition], containerStatuses=[status]), Page()
    assert pod_info(views.Pod.from_dict(document)).nonzero_cpu == 50
    describe_node(page, {"metadata": {"name": "n"}, "spec": {}}, [document], NOW)
    assert " 50m (0%)" in page.render()


@pytest.mark.parametrize("memory", ["10m", "1500m", "1G", "1536Mi"])
def test_the_totals_in_a_status_equal_the_spec(memory):
    amounts = {"cpu": "1500m", "memory": memory}
    pod = Pod.from_dict(pod_document({"resources": {"requests": amounts, "limits": amounts}}))
    assert pod_totals(pod).to_dict() == {"requests": amounts, "limits": amounts}
