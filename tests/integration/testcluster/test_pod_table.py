"""The table of `tests/support/podtable.py` on simulated nodes, and the nodes that differ from a lab's."""

from collections.abc import Iterator

import pytest

from steersman.testing import Cluster, local_cluster, simulated_cluster
from steersman.types import Node, Pod
from tests.support import podtable
from tests.support.podtable import HERE, MOUNT, PORT, READY, ROWS, assert_outcome, pod
from tests.support.testclusters import named


def expected(name: str) -> podtable.Outcome:
    """Without the setting, probes have no delays."""
    return READY if ROWS[name].decided_by or name == "probe-delay" else ROWS[name].outcome


@pytest.fixture(scope="class")
def table(started: Cluster) -> Iterator[Cluster]:
    podtable.create_all(started.client, "default")
    yield started
    started.reset()
    started.take_warnings()


class TestTable:
    @pytest.mark.parametrize("name", ROWS)
    def test_a_simulated_pod_has_the_real_outcome(self, table, name):
        assert_outcome(table.client, "default", name, expected(name))


@pytest.mark.parametrize("scenario", podtable.Resizes.SCENARIOS)
def test_a_simulated_pod_is_resized(cluster, scenario):
    getattr(podtable.Resizes(cluster.client, "default"), scenario)()


@pytest.mark.release
def test_pods_in_simulated_time_have_the_same_statuses():
    with simulated_cluster(nodes=1) as cluster:
        podtable.create_all(cluster.client, "default")
        cluster.settle()
        for name in ROWS:
            without_events = expected(name)._replace(event="", text="")
            assert (name, podtable.observe(cluster.client, "default", name, without_events)) == (name, without_events)


@pytest.mark.release
def test_probes_wait_for_their_delays_with_the_setting():
    with local_cluster(probe_delays=True) as cluster:
        short = {"readinessProbe": {"exec": {"command": ["true"]}, "initialDelaySeconds": 1}}
        cluster.client.create(pod("long", ROWS["probe-delay"].container, {}))
        cluster.client.create(pod("short", short, {}))
        assert_outcome(cluster.client, "default", "short", READY)
        assert_outcome(cluster.client, "default", "long", ROWS["probe-delay"].outcome)


def test_a_windows_node_runs_a_windows_pod(cluster):
    node = cluster.add_node(labels={"kubernetes.io/os": "windows"})
    cluster.client.create(pod("web", {}, {"nodeName": node, "os": {"name": "windows"}}))
    assert_outcome(cluster.client, "default", "web", READY)


def test_a_node_can_allow_unsafe_sysctls(cluster):
    annotations = {"steersman.io/simulate-unsafe-sysctls": "kernel.msg*, net.core.*"}
    cluster.client.patch(Node, "node-1", {"metadata": {"annotations": annotations}})
    cluster.client.create(pod("web", {}, ROWS["unsafe-sysctl"].spec))
    assert_outcome(cluster.client, "default", "web", READY)


def test_a_waiting_pod_starts_when_its_csi_driver_is_installed(cluster):
    cluster.client.create(pod("web", MOUNT, ROWS["no-csi-driver"].spec))
    assert_outcome(cluster.client, "default", "web", ROWS["no-csi-driver"].outcome)
    spec = {"volumeLifecycleModes": ["Ephemeral"]}
    cluster.client.create(named("CSIDriver", "no.test", "storage.k8s.io/v1", spec=spec))
    assert_outcome(cluster.client, "default", "web", READY)


def test_the_driver_of_a_persistent_volume_needs_no_csi_driver_object(cluster):
    modes = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    source = {"csi": {"driver": "disks.test", "volumeHandle": "1"}, "capacity": {"storage": "1Gi"}}
    request = {"volumeName": "disk", "resources": {"requests": {"storage": "1Gi"}}}
    cluster.client.create(named("PersistentVolume", "disk", spec=modes | source))
    cluster.client.create(named("PersistentVolumeClaim", "data", spec=modes | request))
    cluster.client.create(pod("web", MOUNT, podtable.claim("data")))
    assert_outcome(cluster.client, "default", "web", READY)


@pytest.mark.parametrize("ending", ["deletion", "status", "reset"])
def test_an_ended_pod_frees_its_host_port(cluster, ending):
    cluster.client.create(pod("old", {"ports": [PORT]}, HERE))
    assert_outcome(cluster.client, "default", "old", READY)
    if ending == "deletion":
        cluster.client.delete(Pod, "old")
    elif ending == "status":
        cluster.client.patch(Pod, "old", {"status": {"phase": "Succeeded"}}, subresource="status")
    else:
        cluster.reset()
    cluster.client.create(pod("new", {"ports": [PORT]}, HERE))
    assert_outcome(cluster.client, "default", "new", READY)


def test_the_rejected_pods_of_a_controller_are_replaced_with_a_back_off(cluster):
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod("", {}, ROWS["windows"].spec)["spec"]}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    cluster.client.create(named("ReplicaSet", "web", "apps/v1", spec=spec))
    next(iter(cluster.client.watch("events", "default", fields="reason=BackOff", timeout=60)))
    assert sorted(one.status.phase for one in cluster.client.list(Pod, "default")) == ["Failed", "Pending"]
