"""What breaks and what must hold then: no acknowledged write lost, no pod twice, no container restarted without need."""

from __future__ import annotations

import json
import os
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman import ApiError, Client
from steersman.types import Node, Pod
from steersman_common.volumes.trash import TRASHED, TrashedVolume
from steersman_control.controllers.nodes.nodelifecycle import LEASE_S
from steersman_lab import faults, hosts
from tests.e2e.cluster.outages import Outages
from tests.e2e.labs import assert_nothing_left, embedded_only, raised
from tests.e2e.raised import STEER, Lab, deployment, eventually, pod, service, uptime, visitor
from tests.support.patience import PATIENCE_S

MEMBER_READ = """
import json, sys
from steersman import Client
with Client.connect(sys.argv[1]) as client:
    found = client.list("configmaps", sys.argv[2], stale_ok=True)
    print(json.dumps({d["metadata"]["name"]: d["data"]["n"] for d in found.items if "n" in d.get("data", {})}))
"""


@pytest.fixture(scope="module")
def lab(store: str, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """A lab of its own: nobody else is to find a cluster that was not mended."""
    with raised("f", 3, 3, tmp_path_factory.mktemp("faults"), store=store) as lab:
        yield lab
        assert_nothing_left(lab)


@pytest.fixture(autouse=True)
def well(lab: Lab) -> Iterator[None]:
    """Each fault hits a cluster that is well, and what it broke is mended for the next."""
    lab.settle()
    yield
    lab.command("heal")
    for host in lab.topology.hosts:
        if not lab.processes(host.name):
            lab.command("start", host.name)
    lab.settle()


class Writer:
    """Creates numbered ConfigMaps, one after the other, and knows which were acknowledged."""

    def __init__(self, lab: Lab, namespace: str) -> None:
        self.namespace = namespace
        self.acknowledged: list[int] = []
        self._client = Client.connect(lab.topology.name, path=lab.config)
        self._stop = threading.Event()
        self._pause_s = 0.0
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _run(self) -> None:
        number = 0
        while not self._stop.wait(self._pause_s):
            document = {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"name": f"w-{number}"},
                "data": {"n": str(number)},
            }
            try:
                self._client.create(document, namespace=self.namespace, timeout=2.0)
            except ApiError as error:
                if error.reason != "AlreadyExists":  # one whose answer was lost is there all the same
                    continue
            self.acknowledged.append(number)
            number += 1

    def more(self, count: int) -> None:
        """Wait for further acknowledged writes."""
        wanted = len(self.acknowledged) + count
        eventually(lambda: len(self.acknowledged) >= wanted, f"{count} more writes acknowledged")

    def slow_down(self) -> None:
        """A fault should meet a write in flight; afterwards, leave the CPU to the member that comes back."""
        self._pause_s = 0.05

    def stop(self) -> None:
        self._stop.set()
        self._thread.join(30)
        self._client.close()

    @contextmanager
    def writing(self) -> Iterator[Writer]:
        self._thread.start()
        try:
            yield self
        finally:
            self.stop()


def assert_on_every_member(lab: Lab, namespace: str, acknowledged: list[int], tmp_path: Path) -> None:
    config = lab.member_config(tmp_path)
    for member in lab.members:

        def all_there(member: str = member) -> bool:
            done = lab.from_switch(sys.executable, "-c", MEMBER_READ, member, namespace, config=config)
            assert done.returncode == 0, done.stderr
            held = json.loads(done.stdout)
            lost = [number for number in acknowledged if held.get(f"w-{number}") != str(number)]
            assert not lost, f"{member} lacks {len(lost)} of {len(acknowledged)} acknowledged writes: {lost[:10]}"
            return True

        eventually(all_there, f"every acknowledged write is on {member}", every=0.5)


@pytest.mark.release
def test_killing_agents_and_containerd_restarts_no_container(lab: Lab, namespace: str) -> None:
    lab.apply(deployment("steady", 6), service("steady"), pod("asker"), namespace=namespace)
    pods = [*lab.wait_count(namespace, "app=steady", 6), *lab.wait_ready(namespace, "asker")]
    before = lab.incarnations(pods)
    running = {node: lab.running(node) for node in lab.nodes}
    request = "timeout 5 wget -q -O - http://steady/ | head -n 1"
    askers = [pods[-1].spec.node_name]
    for process, hit in (("node", lab.nodes), ("containerd", lab.nodes), ("node", askers)):
        for node in hit:
            lab.kill_process(node, process)
        eventually(lambda: "says" in lab.in_pod(namespace, "asker", request), "the Service answers")
        for node in hit:  # each agent is at work again: it starts a pod and takes it away
            name = f"probe-{node}"
            lab.apply(pod(name, node=node), namespace=namespace)
            lab.wait_ready(namespace, name)
            lab.client.delete("pods", name, namespace, grace=0)
    assert lab.incarnations(pods) == before
    eventually(lambda: {node: lab.running(node) for node in lab.nodes} == running, "the same containers run")


@pytest.mark.release
def test_a_killed_shim_costs_one_restart_and_leaves_no_second_instance(lab: Lab, namespace: str) -> None:
    marker = "sleep 4712"  # one process that never forks: a child has its parent's command line until it runs its own
    lab.apply(deployment("victim", 1, f"exec {marker}"), namespace=namespace)
    (victim,) = lab.wait_count(namespace, "app=victim", 1)
    (before,) = lab.incarnations([victim]).values()
    node, container_id = victim.spec.node_name, before.container_id.rpartition("/")[2]
    (shim,) = [pid for pid, line in lab.processes(node).items() if "containerd-shim" in line and container_id in line]
    os.kill(shim, signal.SIGKILL)

    def back() -> bool:
        pods = lab.ready_pods(namespace, "app=victim")
        return len(pods) == 1 and next(iter(lab.incarnations(pods).values())) != before

    eventually(back, "the pod runs again")
    instances = [line for line in lab.processes(node).values() if marker in line]
    assert len(instances) == len(
        [found for found in lab.pods(namespace, "app=victim") if found.spec.node_name == node]
    ), instances


@pytest.mark.parametrize("how", ["process", pytest.param("host", marks=pytest.mark.release)])
def test_every_acknowledged_write_survives_the_leaders_death(
    lab: Lab, namespace: str, tmp_path: Path, how: str
) -> None:
    with Writer(lab, namespace).writing() as writer:
        writer.more(50)
        for _ in range(3 if how == "process" else 1):
            leader = lab.leader()
            if how == "process":
                lab.kill_process(leader, "control")
            else:
                lab.command("kill", leader)
            writer.more(50)
        writer.slow_down()
        if how == "host":
            lab.command("start", leader)
        lab.settle()
        writer.more(10)
    assert_on_every_member(lab, namespace, writer.acknowledged, tmp_path)


@pytest.mark.release
def test_a_leader_cut_off_gives_way_and_comes_back_without_loss(lab: Lab, namespace: str, tmp_path: Path) -> None:
    with Writer(lab, namespace).writing() as writer:
        writer.more(20)
        old = lab.leader()
        for other in lab.members:
            if other != old:
                lab.command("cut", old, other)
        lab.leader(other_than=old)
        writer.more(30)
        writer.slow_down()
        lab.command("heal")
        lab.settle()
        writer.more(10)
    assert_on_every_member(lab, namespace, writer.acknowledged, tmp_path)


@pytest.mark.release
@embedded_only
def test_a_member_without_disk_space_steps_down_says_so_and_comes_back(
    lab: Lab, namespace: str, tmp_path: Path
) -> None:
    victim = lab.members[-1]
    with faults.small_disk(lab.topology, lab.topology.host(victim)) as state:
        lab.settle()

        def leads() -> bool:
            if lab.leader() == victim:
                return True
            lab.steer("cluster", "transfer-leader", victim)  # refused while it lags behind
            return False

        eventually(leads, f"{victim} leads")

        def problem() -> str:
            members = lab.client.cluster_status().members
            return next(member.problem for member in members if member.name == victim)

        lab.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "w-0"}}, namespace=namespace)
        written = 0

        def write_on() -> str:
            nonlocal written
            data = {"x": chr(ord("a") + written % 26) * 900_000, "n": str(written)}
            lab.client.patch("configmaps", "w-0", {"data": data}, namespace)
            written += 1
            return problem()

        with faults.filled(state):
            match = eventually(
                lambda: re.match("disk full.*", write_on()), f"{victim} says that its disk is full", every=0
            )
            assert "MiB more" in match[0], match
            lab.leader(other_than=victim)
            before = written
            eventually(lambda: write_on() is not None and written >= before + 3, "writes go on without it")
        eventually(lambda: not problem(), f"{victim} is back")
        lab.settle()
        last = lab.client.get("configmaps", "w-0", namespace)["data"]["n"]
        config = lab.member_config(tmp_path)

        def caught_up() -> bool:
            done = lab.from_switch(sys.executable, "-c", MEMBER_READ, victim, namespace, config=config)
            return bool(json.loads(done.stdout)["w-0"] == last)

        eventually(caught_up, f"{victim} has the last write", every=0.5)


@pytest.mark.release
def test_a_killed_nodes_pods_run_elsewhere_soon_and_the_node_comes_back_clean(lab: Lab, namespace: str) -> None:
    lab.apply(deployment("web", 6), service("web"), namespace=namespace)
    lab.wait_count(namespace, "app=web", 6)
    # Until its endpoints go, each request meets a dead pod by chance. Of several visitors at once one is always luckier.
    lab.apply(pod("visitor", visitor("http://web/", at_once=4, pause_s=0.5), node="node-1"), namespace=namespace)
    lab.wait_ready(namespace, "visitor")
    victim = "node-2"
    assert any(found.spec.node_name == victim for found in lab.pods(namespace, "app=web"))
    eventually(lambda: len(lab.log(namespace, "visitor")) > 5, "the visitor asks")

    killed_at = uptime()
    lab.command("kill", victim)

    def elsewhere() -> list[Pod]:
        found = [found for found in lab.ready_pods(namespace, "app=web") if found.spec.node_name != victim]
        return found if len(found) >= 6 else []

    eventually(elsewhere, "six pods Ready elsewhere")
    assert not lab.client.get(Node, victim).ready
    answers = [line.split()[:2] for line in lab.log(namespace, "visitor") if line.startswith("ok ")]
    assert any(float(at) > killed_at for _, at in answers), f"nobody was served after {victim} was killed"
    again = "for _ in $(seq 30); do timeout 30 wget -q -O /dev/null http://web/ || echo failed; done"
    assert lab.in_pod(namespace, "visitor", again) == "", "requests fail though the dead pods were replaced"

    lab.command("start", victim)
    lab.wait(Node, victim, lambda node: node.ready)
    eventually(lambda: not lab.client.get(Node, victim).spec.taints, "the taints are gone")

    def only_what_is_assigned() -> bool:
        here = [found for found in lab.pods("") if found.spec.node_name == victim]
        wanted = {str(s.container_id).rpartition("/")[2] for found in here for s in found.status.container_statuses}
        return lab.running(victim) == lab.containers(victim) == wanted

    eventually(only_what_is_assigned, f"{victim} has nothing from before", every=0.5)
    lab.apply(pod("newcomer", node=victim), namespace=namespace)
    lab.wait_ready(namespace, "newcomer")


@pytest.mark.release
def test_applications_notice_nothing_of_an_absent_control_plane_nor_of_a_neighbours_bad_volume(
    lab: Lab, namespace: str
) -> None:
    """Two faults of `test_outages.py`, on each store."""
    outages = Outages(lab, away_s=2 * LEASE_S, namespace=namespace, pause_s=0.25)
    outages.prepare()
    outages.assert_unnoticed(Outages.control_plane_away)
    outages.assert_unnoticed(Outages.volume_cannot_follow)


@pytest.mark.release
def test_a_node_cut_off_stops_pods_that_ask_for_it_before_their_replacements_start(lab: Lab, namespace: str) -> None:
    ticking = "while :; do read -r now rest < /proc/uptime; echo tick $now; sleep 0.1; done"
    ticker = deployment("ticker", 1, ticking)
    ticker["spec"]["template"]["metadata"]["annotations"] = {"steersman.io/fencing": "lease"}
    lab.apply(ticker, namespace=namespace)
    (old,) = lab.wait_count(namespace, "app=ticker", 1)
    node = old.spec.node_name
    eventually(lambda: lab.log(namespace, old.name), "it ticks")
    cut_at = uptime()
    for member in lab.members:
        lab.command("cut", node, member)

    def replacement() -> list[Pod]:
        return [found for found in lab.ready_pods(namespace, "app=ticker") if found.spec.node_name != node]

    (new,) = eventually(replacement, "a replacement runs")
    first = float(eventually(lambda: lab.log(namespace, new.name), "the replacement ticks")[0].split()[1])
    t = lab.topology
    logs = list((t.host_directory(t.host(node)) / "state").rglob(f"*{old.uid}*/**/*.log"))
    assert logs, "the fenced pod's log is on its node"
    ticks = [float(number) for log in logs for number in re.findall(r"tick (\d+\.\d+)", log.read_text())]
    assert cut_at < max(ticks), "it ticked on for its lease"
    assert max(ticks) < first, f"two instances ran at once for {max(ticks) - first:.2f} s"
    assert not [line for line in lab.processes(node).values() if "echo tick" in line], (
        "nothing ticks on the node that was cut off"
    )
    lab.command("heal")
    lab.wait(Node, node, lambda found: found.ready)
    eventually(lambda: len(lab.pods(namespace, "app=ticker")) == 1, "one ticker is left")
    eventually(
        lambda: str(old.status.container_statuses[0].container_id).rpartition("/")[2] not in lab.containers(node),
        "the old container is removed",
    )


@pytest.mark.release
def test_a_paused_host_is_given_up_and_taken_back(lab: Lab) -> None:
    """A host that stands still, its connections open: the leader must be replaced, not waited for."""
    old = lab.leader()
    lab.command("pause", old)
    try:
        lab.leader(other_than=old)

        def missed() -> bool:
            return any(m.name == old and not m.reachable for m in lab.client.cluster_status().members)

        eventually(missed, f"{old} is reported as unreachable")
        lab.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "meanwhile"}, "data": {"n": "1"}})
    finally:
        lab.command("resume", old)
    lab.settle()
    lab.steer("delete", "configmap", "meanwhile")


@pytest.mark.release
def test_a_drill_that_is_interrupted_undoes_its_fault_and_says_what_it_found(lab: Lab) -> None:
    arguments = ("drill", "kill-node", "--name", lab.topology.name, "--for", "1h", "-o", "json")
    drill = subprocess.Popen(
        [STEER, *arguments], env=lab.environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.PIPE
    )
    assert drill.stderr is not None
    output = ""
    while "powered off" not in output:
        output = drill.stderr.readline()
        assert output, "the drill ended before its fault began"
    drill.send_signal(signal.SIGINT)
    verdict, errors = drill.communicate(timeout=PATIENCE_S)
    assert drill.returncode == 130, errors
    found = json.loads(verdict)
    assert found["kept"], found
    assert found["interrupted"], found
    assert all(hosts.state(lab.topology, host) == "running" for host in lab.topology.hosts)


def test_a_node_that_lost_a_volume_does_not_replace_it_with_an_empty_one(lab: Lab) -> None:
    verdict = json.loads(lab.steer("drill", "lost-disk", "--name", lab.topology.name, "-o", "json"))
    assert [promise["kept"] for promise in verdict["promises"]] == [True] * 3, verdict


@pytest.mark.release
def test_a_pod_that_fills_a_nodes_memory_or_disk_is_evicted_alone(lab: Lab) -> None:
    verdict = json.loads(lab.steer("drill", "full-node", "--name", lab.topology.name, "-o", "json"))
    assert [promise["kept"] for promise in verdict["promises"]] == [True] * 8, verdict


@pytest.mark.release
def test_the_drill_fills_no_disk_that_holds_a_users_trash(lab: Lab, namespace: str) -> None:
    def trash() -> list[str]:
        return [item.state for item in lab.client.list(TrashedVolume).items if item.spec.namespace == namespace]

    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    for node in lab.nodes:
        claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": node}, "spec": spec}
        user = pod(node)
        user["spec"]["nodeSelector"] = {"kubernetes.io/hostname": node}
        user["spec"]["volumes"] = [{"name": "data", "persistentVolumeClaim": {"claimName": node}}]
        lab.apply(claim, user, namespace=namespace)
    lab.wait_ready(namespace, *lab.nodes)
    lab.steer("delete", "pods,persistentvolumeclaims", "--all", "-n", namespace)
    eventually(lambda: trash() == [TRASHED] * len(lab.nodes), "each node has trash")

    verdict = json.loads(lab.steer("drill", "full-node", "--name", lab.topology.name, "-o", "json"))
    assert trash() == [TRASHED] * len(lab.nodes)
    assert f"its disk is not filled, because that could erase {namespace}/node-" in verdict["fault"]
    lab.steer("delete", "trashedvolumes", "--field-selector", f"spec.namespace={namespace}")
