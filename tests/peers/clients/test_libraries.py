"""The client libraries of Go, Java, JavaScript and Rust run the scenario in README.md on three members, through faults.

All programs go through each fault together. The tests judge by the objects in the cluster. A program's output only says
which writes were acknowledged, and when its informer saw a change.
"""

from __future__ import annotations

import hashlib
import math
import os
import random
import signal
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

import pytest

from steersman_lab import faults
from tests.check import needs
from tests.differential import servers
from tests.differential.engine.client import Cluster
from tests.e2e.labs import assert_no_traceback, raised
from tests.e2e.raised import Lab, eventually
from tests.peers.clients.network import Balancer, ClusterInSwitch, dropped_connections
from tests.peers.clients.programs import BUILDS, LINTERS, Program
from tests.peers.clients.scenario import LOG, PAGE, SERVER, Scenario, define_widgets, prepare

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("go", "maven", "node", "kube-apiserver"),
    pytest.mark.timeout(3600),  # the first test includes the builds
]

UPLOAD = random.Random(1).randbytes(3 << 20)
# The official Java client pings every minute, and gives up at the second ping.
DEAD_CONNECTION_LIMIT_S = 140
# The two copies of a program start their timers at different moments, and add random pauses before they reconnect.
JITTER_S = 15
SLOWER_THAN_LIMIT = {"fabric8"}  # on Kubernetes too

Scenarios = dict[str, Scenario]  # by library


def parameters(libraries: Iterable[str]) -> list[object]:
    """The other programs also run on a machine without Rust."""
    return [pytest.param(name, marks=pytest.mark.needs("cargo") if name == "rust" else ()) for name in libraries]


class Launcher:
    """Starts the programs inside the lab's switch."""

    def __init__(self, commands: dict[str, list[str]], lab: Lab, logs: Path) -> None:
        self._commands = commands
        self._lab = lab
        self._logs = logs

    @contextmanager
    def running(self, cluster: Cluster, prefix: str, upload: Path | None = None) -> Iterator[Scenarios]:
        """Run each program in a new namespace. With an upload, the namespace gets the pod that the streams need."""
        namespaces = {library: f"{prefix}-{library}" for library in self._commands}
        for namespace in namespaces.values():
            prepare(cluster, namespace)
        if upload:
            self._start_servers(namespaces.values())
        with ExitStack() as stack:
            scenarios = {}
            for library, namespace in namespaces.items():
                command = self._lab.switch_argv(*self._commands[library], namespace)
                if upload:
                    command.append(str(upload))
                program = Program(command, cluster.kubeconfig, self._logs / f"{namespace}.log")
                stack.callback(program.close)
                scenarios[library] = Scenario(cluster, namespace, program)
            yield scenarios

    def _start_servers(self, namespaces: Iterable[str]) -> None:
        for namespace in namespaces:
            self._lab.apply(SERVER, namespace=namespace)
        for namespace in namespaces:
            self._lab.wait_ready(namespace, "server")


@pytest.fixture(scope="module")
def commands() -> dict[str, list[str]]:
    return {library: build() for library, build in BUILDS.items() if library != "rust" or needs.is_met("cargo")}


@pytest.fixture(scope="module")
def lab(commands: dict[str, list[str]], tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    """Three members and a node, which start after the builds."""
    with raised("l", 3, 1, tmp_path_factory.mktemp("lab"), "--offline") as lab:
        yield lab
        assert_no_traceback(lab)


@pytest.fixture(scope="module")
def balancer(lab: Lab) -> Iterator[Balancer]:
    with closing(Balancer(lab, lab.config.with_name("routes.json"))) as balancer:
        yield balancer


@pytest.fixture(scope="module")
def cluster(lab: Lab) -> Iterator[Cluster]:
    with closing(Cluster(lab.topology.kubeconfig)) as cluster:
        define_widgets(cluster)
        yield cluster


@pytest.fixture(scope="module")
def launcher(commands: dict[str, list[str]], lab: Lab, balancer: Balancer) -> Launcher:
    return Launcher(commands, lab, lab.config.parent)


@pytest.fixture(scope="class")
def scenarios(launcher: Launcher, cluster: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Scenarios]:
    upload = tmp_path_factory.mktemp("files") / "upload"
    upload.write_bytes(UPLOAD)
    with launcher.running(cluster, "scenario", upload) as scenarios:
        yield scenarios


@pytest.fixture
def kubernetes(balancer: Balancer, tmp_path: Path) -> Iterator[Cluster]:
    servers.create_certificates(tmp_path)
    with ExitStack() as stack:
        with balancer.network():
            kubeconfig = stack.enter_context(servers.kubernetes(tmp_path, controllers=False))
        cluster = stack.enter_context(closing(ClusterInSwitch(kubeconfig, balancer)))
        define_widgets(cluster)
        yield cluster


def change_widgets(scenarios: Iterable[Scenario], **fields: str) -> None:
    for scenario in scenarios:
        scenario.change_widget(**fields)


def assert_working(scenarios: Iterable[Scenario]) -> None:
    for scenario in scenarios:
        scenario.wait_until_working()
        assert not scenario.lost_writes(), scenario.namespace


def connect_to(member: str, balancer: Balancer, scenarios: Iterable[Scenario]) -> None:
    """Move the programs' connections to one member."""
    with balancer.pinned(member):
        change_widgets(scenarios)
        assert_working(scenarios)


def recovery_times(scenarios: Scenarios, fault_at: float) -> dict[str, float]:
    """Return the seconds from a fault until each informer was current. They are infinite if it still is not."""
    return {
        library: round((scenario.informer_current_at() or math.inf) - fault_at, 1)
        for library, scenario in scenarios.items()
    }


class TestOneRun:
    """The same processes go through all of these tests."""

    @pytest.fixture(params=parameters(BUILDS))
    def scenario(self, request: pytest.FixtureRequest, scenarios: Scenarios) -> Scenario:
        return scenarios[request.param]

    def test_apply_records_the_field_manager(self, scenario: Scenario) -> None:
        applied = scenario.config_map("applied")
        (manager,) = applied["metadata"]["managedFields"]
        assert (manager["manager"], manager["operation"]) == ("scenario", "Apply")
        assert applied["data"] == {"greeting": "hello"}

    def test_the_upload_arrives_complete(self, lab: Lab, scenario: Scenario) -> None:
        scenario.config_map("streams")
        digest = hashlib.sha256(UPLOAD).hexdigest()
        scenario.wait(
            lambda: lab.in_pod(scenario.namespace, "server", "sha256sum /tmp/upload").startswith(digest),
            "the upload is complete",
        )

    def test_the_log_is_read(self, scenario: Scenario) -> None:
        assert scenario.config_map("streams")["data"]["log"] == f"{LOG}\n"

    def test_port_forwarding_reaches_the_pod(self, scenario: Scenario) -> None:
        assert scenario.config_map("streams")["data"]["response"].endswith(f"{PAGE}\n")

    def test_the_informer_follows_a_custom_resource(self, scenario: Scenario) -> None:
        scenario.wait_for_write_back()
        scenario.change_widget()
        scenario.wait_for_write_back()
        assert scenario.widget()["spec"]["seen"] == scenario.size

    def test_the_program_takes_over_an_expired_lease(self, scenario: Scenario) -> None:
        scenario.wait_until_working()
        assert scenario.lease()["spec"]["leaseTransitions"] == 1

    def test_programs_continue_when_their_member_loses_power(
        self, lab: Lab, balancer: Balancer, scenarios: Scenarios
    ) -> None:
        leader = lab.leader()
        connect_to(leader, balancer, scenarios.values())
        cut_at = time.monotonic()
        with faults.powered_off(lab.topology, lab.topology.host(leader)):
            change_widgets(scenarios.values())
            assert_working(scenarios.values())
        print(f"\nseconds until informers were current after a power cut: {recovery_times(scenarios, cut_at)}")
        lab.settle()

    def test_a_write_back_keeps_the_field_that_an_upgraded_definition_adds(
        self, cluster: Cluster, scenarios: Scenarios
    ) -> None:
        """An informer whose watch still prunes by the old schema would lack the field, and its update would erase it."""
        assert_working(scenarios.values())
        define_widgets(cluster, "color")
        change_widgets(scenarios.values(), color="red")
        assert_working(scenarios.values())
        colors = {library: scenario.widget()["spec"].get("color") for library, scenario in scenarios.items()}
        assert colors == dict.fromkeys(scenarios, "red")

    @pytest.mark.parametrize("member", ["control-1", "control-2", "control-3"])
    def test_programs_continue_when_their_member_restarts(
        self, lab: Lab, balancer: Balancer, scenarios: Scenarios, member: str
    ) -> None:
        connect_to(member, balancer, scenarios.values())
        pid = lab.pid(member, "control")
        stopped_at = time.monotonic()
        os.kill(pid, signal.SIGTERM)
        eventually(lambda: lab.pid(member, "control") != pid, f"{member} has stopped")
        change_widgets(scenarios.values())
        assert_working(scenarios.values())
        print(f"\nseconds until informers were current after a restart: {recovery_times(scenarios, stopped_at)}")
        lab.settle()


def test_informers_leave_a_dead_connection_no_later_than_on_kubernetes(
    lab: Lab, balancer: Balancer, launcher: Launcher, cluster: Cluster, kubernetes: Cluster
) -> None:
    """The programs' member loses power, and nothing closes their connections. Kubernetes loses only the connections.

    The programs start anew on both systems, because the age of a connection decides when its next ping is due.
    """
    leader = lab.leader()
    with ExitStack() as stack:
        with balancer.pinned(leader):
            ours = stack.enter_context(launcher.running(cluster, "steersman"))
            theirs = stack.enter_context(launcher.running(kubernetes, "kubernetes"))
            everyone = [*ours.values(), *theirs.values()]
            assert_working(everyone)
        stack.enter_context(dropped_connections(lab, [scenario.program for scenario in everyone]))
        dropped_at = time.monotonic()
        stack.enter_context(faults.powered_off(lab.topology, lab.topology.host(leader)))
        change_widgets(everyone)
        while time.monotonic() < dropped_at + DEAD_CONNECTION_LIMIT_S + JITTER_S:
            if all(scenario.informer_current_at() for scenario in everyone):
                break
            time.sleep(0.5)

        our_times = recovery_times(ours, dropped_at)
        their_times = recovery_times(theirs, dropped_at)
        print(f"\nseconds until informers were current after dropped packets: {our_times}, on Kubernetes {their_times}")
        assert {library for library in theirs if their_times[library] == math.inf} <= SLOWER_THAN_LIMIT
        assert [library for library in ours if our_times[library] > their_times[library] + JITTER_S] == []
        assert_working([scenario for scenario in ours.values() if scenario.informer_current_at()])
        assert [scenario.namespace for scenario in ours.values() if scenario.lost_writes()] == []
    lab.settle()


@pytest.mark.parametrize("library", parameters(LINTERS))
def test_the_program_passes_its_linters(library: str) -> None:
    """javac lints while it builds, and `./check lint` covers JavaScript."""
    LINTERS[library]()
