"""Reads the state of an installation: its pods, Grafana's address, the autoscaler's connection and the receivers."""

from __future__ import annotations

import base64
import json
import re
from dataclasses import asdict, dataclass, field, replace
from typing import Final
from urllib.parse import urlsplit

from steersman.client import AsyncClient
from steersman.types import Deployment, Event, Node, PersistentVolume, PersistentVolumeClaim, Pod
from steersman.types.core import ContainerStatus
from steersman_common.checks.findings import Finding
from steersman_common.network.ipfamilies import host_port
from steersman_common.notfound import or_none
from steersman_common.pods import failover
from steersman_common.text.shell import shell_command
from steersman_common.volumes.local import node_of
from steersman_common.wellknown import APP_NAME_LABEL
from steersman_monitoring import autoscaler, edits, publication, standby
from steersman_monitoring.alertmanager import configuration, secrecy, versions
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.autoscaler import Connection
from steersman_monitoring.settings import NAMESPACE, Settings, recorded
from steersman_node.checks import system

USER: Final = "admin"
PORT: Final = 3000
SENDERS: Final = ("prometheus", standby.NAME)  # the parts that have an Alertmanager
CRASHES: Final = 2  # after this many restarts, a waiting container is taken to be in a crash loop
FORGETTER: Final = "forget-sent-alerts"  # the init container, which has Alertmanager's image
RESTARTED_WITH_PROMETHEUS: Final = "RestartingAllContainers"
PULL_FAILURES: Final = frozenset(("ErrImagePull", "ImagePullBackOff", "InvalidImageName"))


@dataclass(frozen=True, slots=True)
class Part:
    """The state of Prometheus, the standby or Grafana. `failed` means that waiting will not help.

    `node` is the node of its pod, and `downloading` is the image that this node is pulling for the pod.
    `alertmanager_crash` says why its Alertmanager keeps exiting.
    """

    name: str
    ready: bool
    problem: str = ""
    failed: bool = False
    node: str = ""
    downloading: str = ""
    pod: str = ""
    unschedulable: bool = False
    alertmanager_crash: str = ""


@dataclass(frozen=True, slots=True)
class Status:
    """The state of an installation.

    Attributes:
        url: "" if Grafana has no address outside the cluster.
        password: "" if the installation has no Grafana.
        receivers: descriptions without credentials, like `heartbeat`.
        is_external: whether Prometheus is not part of the installation.
        prometheus_host: the monitoring host of Ansible, Vagrant or a lab.
        failing_receivers: what `steer doctor` says about the receivers that do not get their messages.
    """

    parts: tuple[Part, ...]
    url: str
    password: str
    warnings: tuple[str, ...] = ()
    autoscaler: Connection = field(default_factory=Connection)
    receivers: tuple[str, ...] = ()
    heartbeat: str = ""
    is_external: bool = False
    prometheus_host: str = ""
    failing_receivers: tuple[Finding, ...] = ()

    @property
    def ready(self) -> bool:
        """Whether every part is ready."""
        return all(part.ready for part in self.parts)

    def failing(self, name: str, problem: str) -> Status:
        """Return this status with one part marked as failed."""
        problem += f". See `{shell_command('steer logs -n {} deployment/{}', NAMESPACE, name)}`"
        parts = [
            replace(part, ready=False, problem=problem, failed=True) if part.name == name else part
            for part in self.parts
        ]
        return replace(self, parts=tuple(parts))

    def document(self) -> dict[str, object]:
        """Return the status for `-o json`."""
        parts = {part.name: {"ready": part.ready, "problem": part.problem} for part in self.parts}
        return {
            "url": self.url,
            "user": USER,
            "password": self.password,
            "warnings": list(self.warnings),
            "autoscaler": asdict(self.autoscaler),
            "receivers": list(self.receivers),
            "receiverProblems": [finding.message for finding in self.failing_receivers],
            "heartbeat": self.heartbeat,
            **parts,
        }

    def problems(self) -> list[str]:
        """Return a line for each part that is not ready."""
        return [f"{part.name.title()} is not ready: {part.problem}" for part in self.parts if not part.ready]

    def lines(self) -> list[str]:
        """Return the status as lines of text."""
        lines = [*self.problems(), self.autoscaler.line(), *self._notification_lines()]
        if not self.password:
            return lines
        forward = f"steer port-forward -n {NAMESPACE} service/grafana {PORT}"
        is_reachable = self.url and not system.read().hides_from_browser(urlsplit(self.url).hostname or "")
        address = self.url if is_reachable else f"http://127.0.0.1:{PORT}, while you run `{forward}`"
        return [*lines, f"Grafana: {address} (user {USER}, initial password {self.password})"]

    def _notification_lines(self) -> list[str]:
        lines = [f"Receiver: {receiver}" for receiver in self.receivers]
        if not lines:
            lines.append("Receivers: none, so no alert is sent. Add one with `steer monitoring install --notify URL`")
        elif self.prometheus_host:
            lines.append(
                f"Alertmanager on {self.prometheus_host} sends the alerts, and the standby reports its failure."
            )
        elif self.is_external:
            lines.append(
                "The standby sends messages only while Prometheus is down. Other alerts need an Alertmanager beside it."
            )
        if self.heartbeat:
            lines.append(f"Heartbeat: {self.heartbeat}")
        return lines + [f"Problem: {finding}" for finding in self.failing_receivers]


async def status(client: AsyncClient, *, only_parts: bool = False) -> Status | None:
    """The current state; None if monitoring is not installed. `only_parts` saves most requests. Raises ApiError."""
    deployments = {deployment.name: deployment for deployment in await client.list(Deployment, NAMESPACE)}
    saved = await recorded(client)
    if "grafana" not in deployments and not saved:
        return None
    settings = Settings(**saved)
    is_wanted = {
        "prometheus": not settings.prometheus_url if saved else "prometheus" in deployments,
        standby.NAME: settings.has_standby,
        "grafana": settings.grafana,
    }
    parts = {}
    for name in filter(is_wanted.get, is_wanted):
        if name not in deployments:
            parts[name] = Part(name, ready=False, problem="it is missing. Run `steer monitoring install`", failed=True)
            continue
        parts[name] = _redacted(await _part(client, deployments[name]), settings.notifications)
    ingress = await or_none(client.get("ingresses", publication.INGRESS, NAMESPACE))
    if (
        ingress
        and "grafana" in parts
        and parts["grafana"].ready
        and (delay := await publication.delay(client, ingress))
    ):
        parts["grafana"] = replace(parts["grafana"], ready=False, problem=delay.reason, failed=delay.is_final)
    warnings: tuple[str, ...] = ()
    if standby.NAME in parts and standby.NAME in deployments:
        warnings = await _standby_warnings(client, settings, deployments[standby.NAME], parts)
    if only_parts:
        return Status(tuple(parts.values()), "", "")
    warnings = await _placement_warnings(client) + warnings
    current = Status(tuple(parts.values()), "", "", warnings, await autoscaler.connection(client))
    if "grafana" in parts and "grafana" in deployments:
        secret = await client.get("secrets", "grafana", NAMESPACE)
        password = base64.b64decode(secret["data"]["password"]).decode()
        url = await _url(client, parts["grafana"].node)
        if ingress and parts["grafana"].ready:
            if url:
                remedy = "To end that, run `steer monitoring install --service-type ClusterIP`"
                warnings += (f"Grafana also takes its password in clear text, at {url}. {remedy}",)
            url = f"https://{publication.host_of(ingress)}"
        current = replace(current, url=url, password=password, warnings=warnings)
    return await _with_receivers(client, current, settings)


async def volume_nodes(client: AsyncClient) -> dict[str, str]:
    """Return the nodes of Prometheus' and Grafana's local volumes, by the claims' names. Raises ApiError."""
    nodes = {}
    for claim in await client.list(PersistentVolumeClaim, NAMESPACE):
        if claim.name in ("prometheus", "grafana") and claim.spec.volume_name:
            for volume in await client.list(PersistentVolume, fields=f"metadata.name={claim.spec.volume_name}"):
                nodes[claim.name] = node_of(volume)
    return nodes


def _redacted(part: Part, notifications: Notifications) -> Part:
    if not part.alertmanager_crash:
        return part
    crash = secrecy.redact(part.alertmanager_crash, notifications)
    return replace(part, problem=part.problem.replace(part.alertmanager_crash, crash), alertmanager_crash=crash)


async def _with_receivers(client: AsyncClient, current: Status, settings: Settings) -> Status:
    destinations = configuration.destinations(settings.notifications)
    receivers = [destination.description for destination in destinations if not destination.is_heartbeat]
    if not settings.prometheus_url:
        receivers += edits.describe_alertmanagers(await edits.own_alerting(client))
    heartbeat = next((destination.description for destination in destinations if destination.is_heartbeat), "")
    return replace(
        current,
        receivers=tuple(receivers),
        heartbeat=heartbeat,
        is_external=bool(settings.prometheus_url),
        prometheus_host=settings.prometheus_host,
    )


async def _standby_warnings(
    client: AsyncClient, settings: Settings, deployment: Deployment, parts: dict[str, Part]
) -> tuple[str, ...]:
    """Say why the standby would not outlive Prometheus' node. If it only lacks a node, remove it from `parts`."""
    part = parts[standby.NAME]
    if settings.prometheus_url:
        primary_node = standby.node_of_external(settings, await client.list(Node))
    else:
        primary_node = parts["prometheus"].node
    remedy = "Repeat `steer monitoring install` when the cluster has another node"
    if not settings.prometheus_url and (deployment.spec.replicas == 0 or part.unschedulable):
        del parts[standby.NAME]
        reason = "no other node runs the standby"
        if part.unschedulable:
            remedy = f"See `steer why -n {NAMESPACE} deployment/{standby.NAME}`"
    elif part.node and part.node == primary_node:
        reason = "the standby runs there too"
    else:
        return ()
    if not settings.notifications.heartbeat_url:
        remedy += ", or add --heartbeat-url"
    return (f"no message is sent if {primary_node or 'the node of Prometheus'} fails, because {reason}. {remedy}",)


async def _part(client: AsyncClient, deployment: Deployment) -> Part:
    name, state = deployment.name, deployment.status
    advice = f"run `steer why -n {NAMESPACE} deployment/{name}` to see what it waits for"
    if state.observed_generation != deployment.metadata.generation or state.updated_replicas != state.replicas:
        return Part(name, ready=False, problem=advice)
    pods = await client.list(Pod, NAMESPACE, labels=f"{APP_NAME_LABEL}={name}")
    replicas = [pod for pod in pods if not pod.deleting and not failover.is_superseded(pod)]
    pod = next((pod for pod in replicas if pod.status.phase != "Failed"), None)
    node = pod.spec.node_name if pod else ""
    if pod and state.ready_replicas:
        return Part(name, ready=True, node=node, pod=pod.name)
    if pod and (failure := _failure(pod)):
        crash = next((_crash(status) for status in pod.status.container_statuses if status.name == "alertmanager"), "")
        return Part(name, ready=False, problem=failure, failed=True, node=node, alertmanager_crash=crash)
    if pod and (image := await _downloading(client, pod)):
        return Part(name, ready=False, problem=f"{node} is downloading {image}", node=node, downloading=image)
    conditions = pod.status.conditions if pod else ()
    is_unschedulable = any(condition.reason == "Unschedulable" for condition in conditions)
    return Part(name, ready=False, problem=advice, node=node, unschedulable=is_unschedulable)


def _failure(pod: Pod) -> str:
    """Say why a pod will not start without help, or return ""."""
    for container in (*pod.status.init_container_statuses, *pod.status.container_statuses):
        waiting = container.state.waiting
        is_init = container.name == FORGETTER
        option = f"--{'alertmanager' if is_init else container.name}-image"
        if waiting is not None and waiting.reason in PULL_FAILURES:
            remedy = f"It starts when the image can be pulled; `steer monitoring install {option}` names another."
            return f"{waiting.message.rstrip('.')}. {remedy}"
        if crash := _crash(container):
            if is_init:
                return f"{crash}. The image of {option} needs the program `rm`, as the official one has"
            logs = shell_command("steer logs -n {} {} -c {} --previous", NAMESPACE, pod.name, container.name)
            return f"{crash}. See `{logs}`"
    return ""


def _crash(container: ContainerStatus) -> str:
    """Say why a container keeps exiting, or return ""."""
    last_run = container.last_state.terminated
    if last_run is None or container.state.waiting is None or container.restart_count < CRASHES:
        return ""
    if last_run.reason == RESTARTED_WITH_PROMETHEUS or (last_run.exit_code == 0 and container.name == FORGETTER):
        return ""
    lines = (last_run.message or "").strip().splitlines() or [last_run.reason]
    errors = [line for line in lines if '"level":"error"' in line.lower()]  # Alertmanager logs on after an error
    return f"{container.name} keeps exiting with code {last_run.exit_code}: {_logged_error((errors or lines)[-1])}"


def _logged_error(line: str) -> str:
    """Return the error in a line of Alertmanager's log. Its line numbers are not those of the user's file, so they go."""
    try:
        error = str(json.loads(line)["err"])
    except (ValueError, KeyError, TypeError):
        return line
    reasons = versions.explain(error).removeprefix("yaml: unmarshal errors:").strip().splitlines()
    return "; ".join(re.sub(r"^(yaml: )?line \d+: ", "", reason.strip()) for reason in reasons)


async def _downloading(client: AsyncClient, pod: Pod) -> str:
    """Return the image that a pod's node is pulling for it, or "". It pulls them in the order of the containers."""
    if not pod.spec.node_name or pod.status.phase != "Pending":
        return ""
    events = await client.list(Event, NAMESPACE, fields=f"involvedObject.name={pod.name}")
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    pulled = sum(event.reason == "Pulled" for event in events)
    if pulled >= len(containers) or not any(event.reason == "Pulling" for event in events):
        return ""
    nodes = await client.list(Node, fields=f"metadata.name={pod.spec.node_name}")
    return containers[pulled].image if any(node.ready for node in nodes) else ""


async def _placement_warnings(client: AsyncClient) -> tuple[str, ...]:
    """Say how to bring the two volumes together, if they are on different nodes."""
    nodes = await volume_nodes(client)
    grafana, prometheus = nodes.get("grafana"), nodes.get("prometheus")
    if not grafana or not prometheus or grafana == prometheus:
        return ()
    commands = (
        f"steer scale -n {NAMESPACE} deployment/grafana --replicas 0",
        f"steer wait -n {NAMESPACE} pod -l app.kubernetes.io/name=grafana --for delete",
        shell_command("steer volume move -n {} grafana --to {}", NAMESPACE, prometheus),
        f"steer scale -n {NAMESPACE} deployment/grafana --replicas 1",
    )
    warning = (
        f"Grafana's volume is on {grafana} and Prometheus' is on {prometheus}, so the loss of either node takes the "
        "dashboards away. To move Grafana with its data, run:"
    )
    return ("\n  ".join((warning, *commands)),)


async def _url(client: AsyncClient, grafana_node: str) -> str:
    """Grafana's load balancer address or, without one, its port on a node.

    Among nodes' addresses, that of Grafana's own node is chosen, because it does not depend on another node.
    """
    service = await client.get("services", "grafana", NAMESPACE)
    nodes = sorted(await client.list(Node), key=lambda node: node.name != grafana_node)
    own = {address.address for node in nodes if node.name == grafana_node for address in node.status.addresses}
    ingresses = service.get("status", {}).get("loadBalancer", {}).get("ingress", ())
    balancers = [ingress.get("ip") or ingress["hostname"] for ingress in ingresses]
    if balancers:
        host = next((address for address in balancers if address in own), balancers[0])
        return f"http://{host_port(host, PORT)}"
    node_port = service["spec"]["ports"][0].get("nodePort")
    if node_port:
        for node in nodes:
            for address in node.status.addresses:
                if node.ready and address.type == "InternalIP":
                    return f"http://{host_port(address.address, node_port)}"
    return ""
