"""Clusters for tests: the real API, controllers and scheduler, with simulated nodes.

`local_cluster` runs in real time and has a kubeconfig, so any client can use it:

    with local_cluster() as cluster:
        subprocess.run(["kubectl", "get", "nodes"], env=cluster.env, check=True)

`simulated_cluster` runs in simulated time, and only Steersman's clients can use it:

    def test_pods_without_limits_are_refused():
        with simulated_cluster(policies=["limits.py"]) as cluster:
            (result,) = cluster.client.apply(POD)
            assert "needs a limit of memory" in str(result.error)

Both need the light or the full installation of Steersman: run `pip install ./light` in a checkout.
"""

from __future__ import annotations

import asyncio
import importlib
import json
import subprocess
import warnings
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from steersman import controller
from steersman._children import module_command as _module_command
from steersman._client.thread import shared_thread
from steersman._testing.cluster import Cluster as Cluster  # noqa: PLC0414 - exported
from steersman._testing.cluster import NotSimulatedError as NotSimulatedError  # noqa: PLC0414
from steersman._testing.cluster import existing_cluster as existing_cluster  # noqa: PLC0414
from steersman._testing.cluster import local_cluster as local_cluster  # noqa: PLC0414
from steersman._testing.process import require_servers as _require_servers
from steersman._testing.protocol import SIMULATE as _SIMULATE
from steersman.client import AsyncClient
from steersman.controller import _simulated
from steersman.errors import ApiError
from steersman.frames import read_frame, write_frame
from steersman.simulation import SimulatedTransport
from steersman.sync import Client
from steersman.v1 import simulation_pb2 as pb

START_TIME: Final = "2026-01-01T00:00:00Z"


class SimulatedCluster:
    """A simulated cluster for a test. Its `client` and `async_client` have an administrator's permissions on objects.

    They raise the same exceptions as with a real cluster. The `timeout` of a wait or a watch counts simulated time.
    """

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._connect(_Pipes(process))

    def _connect(self, stream: Any) -> None:
        self._transport = _SharedTransport(stream)
        self.async_client = AsyncClient(self._transport)
        self.client = Client(lambda: AsyncClient(self._transport))

    def settle(self) -> pb.Forecast:
        """Run the simulation until it stops changing, and return how it differs from the initial state."""
        return self._ask(pb.SimulationRequest(foretell=pb.SimulationRequest.Foretell())).forecast

    def pause(self, seconds: float) -> None:
        """Advance the simulated clock. Without `controllers`, it then runs on until something changes."""
        self._ask(pb.SimulationRequest(wait=pb.SimulationRequest.Wait(seconds=seconds)))

    def kill_nodes(self, *names: str) -> None:
        """Simulate a power loss on nodes. Raises ApiError."""
        self._ask(pb.SimulationRequest(kill_nodes=pb.SimulationRequest.KillNodes(names=names)))

    def _ask(self, request: pb.SimulationRequest) -> pb.SimulationResponse:
        return self.client.call(lambda _: self._transport.ask(request))


class _SharedTransport(SimulatedTransport):
    """Serves callers from any event loop. If a request were cancelled halfway, the next caller would get its response."""

    async def ask(self, request: pb.SimulationRequest) -> pb.SimulationResponse:
        return await shared_thread().finish(super().ask(request))

    async def pause(self, seconds: float) -> bool:
        return await shared_thread().finish(super().pause(seconds))


class _ClusterWithControllers(SimulatedCluster):
    """A simulated cluster in the test's own process."""

    def __init__(self, simulation: Any) -> None:
        self._simulation = simulation
        self._connect(simulation)
        self.errors: list[Exception] = []

    def settle(self) -> pb.Forecast:
        forecast = super().settle()
        self.raise_first_error()
        return forecast

    def pause(self, seconds: float) -> None:
        self.client.call(lambda _: self._simulation.pause(seconds))
        self.raise_first_error()

    def raise_first_error(self) -> None:
        if self.errors:
            error = self.errors[0]
            self.errors.clear()  # all of them were logged
            raise error


@contextmanager
def simulated_cluster(
    *, nodes: int = 3, policies: Iterable[str | Path] = (), controllers: Iterable[controller.Controller[Any]] = ()
) -> Iterator[SimulatedCluster]:
    """Start a simulated cluster with the namespaces, roles and classes of a new real cluster.

    Pods become ready once their claims, ConfigMaps and Secrets exist, and never finish. There are no logs, exec,
    metrics, webhooks, tokens or load balancer addresses. A controller cannot be restarted.

    `settle` waits until nothing has changed for 330 simulated seconds. It raises a controller's error even if a retry
    has succeeded. To test a failure, call it in `pytest.raises`, and then read the status.

    Args:
        nodes: The number of nodes, named node-1, node-2 and so on. Each has 4 cores and 8 GiB.
        policies: Files with Python policies to apply.
        controllers: Controllers to run, with only the permissions that `manifests` gives them. Their custom resources
            are defined for you. `settle`, `pause` and the end of the block raise a controller's first new error.

    Raises:
        RuntimeError: the servers are not installed.
    """
    _require_servers()
    caller = {"user": "test", "groups": ["system:masters"]}
    settings = {"caller": caller, "now": START_TIME, "revision": 0, "nodes": nodes, "trusted_policies": True}
    start = json.dumps(settings).encode()
    if controllers := tuple(controllers):
        embedded = importlib.import_module("steersman_control.simulation.embedded")
        running = _in_this_process(embedded.EmbeddedSimulation(start), controllers)
    else:
        running = _in_subprocess(_module_command("steersman_control.simulation.process"), start)
    with running as cluster:
        for file in policies:
            _apply(cluster, Path(file))
        yield cluster
        _warn_about_rules(cluster)


def _warn_about_rules(cluster: SimulatedCluster) -> None:
    """Warn about the annotations that only `local_cluster` acts on."""
    for kind in ("namespaces", "pods"):
        for document in cluster.client.list(kind, ""):
            metadata = document["metadata"]
            if _SIMULATE in metadata.get("annotations", ()):
                warnings.warn(
                    f"the rule in the annotation {_SIMULATE} of {kind}/{metadata['name']} matched no container, because "
                    "`simulated_cluster` has no rules: use `local_cluster` or the fixture `steersman_cluster`",
                    stacklevel=4,
                )
                break


@contextmanager
def _in_subprocess(command: list[str], start: bytes) -> Iterator[SimulatedCluster]:
    process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        assert process.stdin is not None
        assert process.stdout is not None
        for frame in (start, b""):
            write_frame(process.stdin, frame)
        process.stdin.flush()
        try:
            read_frame(process.stdout)
        except EOFError:
            raise RuntimeError("the simulation failed to start: see its output above") from None
        yield SimulatedCluster(process)
    finally:
        process.kill()
        process.communicate()


@contextmanager
def _in_this_process(simulation: Any, controllers: Sequence[controller.Controller[Any]]) -> Iterator[SimulatedCluster]:
    cluster = _ClusterWithControllers(simulation)
    cluster.client.call(lambda _: simulation.open())
    try:
        cluster.client.call(lambda admin: _simulated.start(simulation, controllers, cluster.errors.append, admin))
        yield cluster
    finally:
        cluster.client.call(lambda _: simulation.close())
        cluster.raise_first_error()


def _apply(cluster: SimulatedCluster, file: Path) -> None:
    from steersman._policyfile import policy_functions  # noqa: PLC0415 - only for tests of policies

    name, source = file.stem.replace("_", "-").lower(), file.read_text(encoding="utf-8")
    spec = {"source": source, "functions": policy_functions(name, source)}
    document = {"apiVersion": "steersman.io/v1", "kind": "PythonPolicy", "metadata": {"name": name}, "spec": spec}
    cluster.client.apply(document, check=True)


class _Pipes:
    """`steersman.transport.Duplex` over a process's standard input and output."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process

    async def send(self, frame: Any) -> None:
        assert self._process.stdin is not None
        try:
            write_frame(self._process.stdin, frame.SerializeToString())
            self._process.stdin.flush()
        except OSError:
            raise ApiError("InternalError", "the simulation has ended") from None

    async def receive(self) -> pb.SimulationResponse | None:
        return await asyncio.to_thread(self._read)

    def _read(self) -> pb.SimulationResponse | None:
        assert self._process.stdout is not None
        try:
            return pb.SimulationResponse.FromString(read_frame(self._process.stdout))
        except EOFError:
            return None

    def cancel(self) -> None:
        self._process.kill()
