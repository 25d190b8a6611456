"""Installs Prometheus and Grafana in a cluster, and reports their state and Grafana's address."""

from __future__ import annotations

import asyncio
import base64
import http.client
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass, replace
from typing import Final

from monitoring.manifests import NAMESPACE, Settings, documents
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.errors import ApiError
from steersman.types import Deployment, Node, Pod
from steersman_common.ipfamilies import host_port

USER: Final = "admin"
PORT: Final = 3000
POLL_S: Final = 0.25
DATA_SOURCE_ATTEMPTS: Final = 20  # a new Prometheus pod takes a moment to become reachable
REQUEST_TIMEOUT_S: Final = 40.0  # longer than Grafana waits for Prometheus
PULL_FAILURES: Final = frozenset(("ErrImagePull", "ImagePullBackOff", "InvalidImageName"))


@dataclass(frozen=True, slots=True)
class Part:
    """The state of Prometheus or Grafana. `failed` means that waiting will not help."""

    name: str
    ready: bool
    problem: str = ""
    failed: bool = False


@dataclass(frozen=True, slots=True)
class Status:
    """The state of Prometheus and Grafana. `url` is "" if Grafana has no address outside the cluster."""

    parts: tuple[Part, ...]
    url: str
    password: str

    def document(self) -> dict[str, object]:
        """Return the status for `-o json`."""
        parts = {part.name: {"ready": part.ready, "problem": part.problem} for part in self.parts}
        return {"url": self.url, "user": USER, "password": self.password, **parts}

    def lines(self) -> list[str]:
        """Return the status as lines of text."""
        lines = [f"{part.name.title()} is not ready: {part.problem}" for part in self.parts if not part.ready]
        forward = f"steer port-forward -n {NAMESPACE} service/grafana {PORT}"
        address = self.url or f"http://127.0.0.1:{PORT}, while you run `{forward}`"
        return [*lines, f"Grafana: {address} (user {USER}, initial password {self.password})"]


async def install(client: AsyncClient, settings: Settings) -> None:
    """Create or update the objects. An existing password and the volumes are kept. Raises ApiError."""
    namespace, *objects = documents(settings)
    await client.apply([namespace], check=True)
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "grafana"}}
    try:
        await client.create({**secret, "stringData": {"password": SystemEntropy().token(24)}}, namespace=NAMESPACE)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise
    await client.apply(
        objects, namespace=NAMESPACE, server_side=True, force=True, field_manager="steer-monitoring", check=True
    )


async def status(client: AsyncClient) -> Status | None:
    """The current state; None if monitoring is not installed. Raises ApiError."""
    deployments = {deployment.name: deployment for deployment in await client.list(Deployment, NAMESPACE)}
    if "grafana" not in deployments:
        return None
    parts = [await _part(client, deployments[name]) for name in ("prometheus", "grafana") if name in deployments]
    secret = await client.get("secrets", "grafana", NAMESPACE)
    return Status(tuple(parts), await _url(client), base64.b64decode(secret["data"]["password"]).decode())


async def wait(client: AsyncClient, seconds: float | None, progress: Callable[[str], None]) -> Status | None:
    """Wait until each part is ready or has failed, or the time is over, and return the state then."""
    reported: set[str] = set()
    with suppress(TimeoutError):
        async with asyncio.timeout(seconds):
            while (current := await status(client)) is not None:
                for part in current.parts:
                    line = f"{part.name.title()} is ready" if part.ready else f"waiting for {part.name.title()}"
                    if line not in reported:
                        reported.add(line)
                        progress(line)
                if all(part.ready or part.failed for part in current.parts):
                    return current
                await asyncio.sleep(POLL_S)
    return await status(client)


async def check_data_source(client: AsyncClient, current: Status, progress: Callable[[str], None]) -> Status:
    """Have Grafana query Prometheus, and mark Grafana as failed if it cannot. Raises ApiError.

    `status` does not do this: if the password was changed, repeated logins would lock the account.
    """
    progress("checking Grafana's data source")
    deadline = asyncio.get_running_loop().time() + REQUEST_TIMEOUT_S
    async with client.port_forward("service/grafana", PORT, NAMESPACE) as port:
        for _ in range(DATA_SOURCE_ATTEMPTS):
            code, reply = await asyncio.to_thread(_data_source_health, port, current.password)
            if code in (401, 403):
                progress("the data source was not checked, because Grafana no longer accepts the initial password")
            if code in (200, 401, 403):
                return current
            if asyncio.get_running_loop().time() > deadline:
                break
            await asyncio.sleep(POLL_S)
    problem = f"it cannot query Prometheus: {reply}. See `steer logs -n {NAMESPACE} deployment/grafana`"
    failed = Part("grafana", ready=False, problem=problem, failed=True)
    return replace(current, parts=tuple(failed if part.name == failed.name else part for part in current.parts))


def _data_source_health(port: int, password: str) -> tuple[int, str]:
    """The status code and the start of the reply, or 0 and the connection error."""
    login = {"Authorization": f"Basic {base64.b64encode(f'{USER}:{password}'.encode()).decode()}"}
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=REQUEST_TIMEOUT_S)) as connection:
            connection.request("GET", "/api/datasources/uid/prometheus/health", headers=login)
            response = connection.getresponse()
            return response.status, response.read(500).decode(errors="replace").strip()
    except (OSError, http.client.HTTPException) as error:
        return 0, str(error)


async def _part(client: AsyncClient, deployment: Deployment) -> Part:
    name, state = deployment.name, deployment.status
    is_current = (
        state.observed_generation == deployment.metadata.generation and state.updated_replicas == state.replicas
    )
    if is_current and state.ready_replicas:
        return Part(name, ready=True)
    pods = await client.list(Pod, NAMESPACE, labels=f"app.kubernetes.io/name={name}") if is_current else ()
    for container in (container for pod in pods if not pod.deleting for container in pod.status.container_statuses):
        if (waiting := container.state.waiting) is not None and waiting.reason in PULL_FAILURES:
            remedy = f"It starts when the image can be pulled; `steer monitoring install --{name}-image` names another."
            return Part(name, ready=False, problem=f"{waiting.message.rstrip('.')}. {remedy}", failed=True)
    return Part(name, ready=False, problem=f"run `steer why -n {NAMESPACE} deployment/{name}` to see what it waits for")


async def _url(client: AsyncClient) -> str:
    """Grafana's load balancer address or, without one, its port on a node."""
    service = await client.get("services", "grafana", NAMESPACE)
    for ingress in service.get("status", {}).get("loadBalancer", {}).get("ingress", ()):
        return f"http://{host_port(ingress.get('ip') or ingress['hostname'], PORT)}"
    node_port = service["spec"]["ports"][0].get("nodePort")
    if node_port:
        for node in await client.list(Node):
            for address in node.status.addresses:
                if node.ready and address.type == "InternalIP":
                    return f"http://{host_port(address.address, node_port)}"
    return ""
