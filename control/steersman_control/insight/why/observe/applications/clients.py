"""Follows a connection from a pod to a Service, for `steer why --from`.

The steps are name resolution, endpoints, NetworkPolicies, the network path, the listening port, the Service's forwarding
rules and large packets. The result of a real connection overrides conclusions from the objects. A step that could not
be checked is reported as unchecked, and not as a fault.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from steersman.answers import Finding
from steersman.types import Namespace, Pod, Service
from steersman.types.core import ServicePort
from steersman_common.network import mesh
from steersman_common.network.ipfamilies import IPV6, Family, families_of, host_port
from steersman_common.network.virtualaddresses import without_placeholder
from steersman_common.nodes.inspections import Outcome
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, listed, several, symptom, wrong
from steersman_control.insight.why.fixes import advise_check
from steersman_control.insight.why.observe.applications import hazards
from steersman_control.insight.why.observe.network import connections, packets, resolution, services
from steersman_control.insight.why.observe.nodes import podnetwork
from steersman_control.insight.why.observe.pods import listeners
from steersman_control.insight.why.ranking import by_severity
from steersman_control.transport.questions import Unchecked


def follow(view: View, service: Service, client_name: str) -> list[Explanation]:
    """Return the failed steps, most severe first, or else a summary. The client is "NAME" or "NAMESPACE/NAME"."""
    namespace, _, name = client_name.rpartition("/")
    namespace = namespace or service.namespace
    client = view.get(Pod, namespace, name)
    if client is None or client.finished or not client.status.pod_ip:
        return [_unusable_client(view, client, namespace, name)]
    connection = _Connection(view, without_placeholder(service), client)
    failures = by_severity(connection.failures())
    first = failures[0] if failures else connection.success()
    return [replace(first, findings=tuple(dict.fromkeys((*connection.steps, *first.findings)))), *failures[1:]]


def _unusable_client(view: View, client: Pod | None, namespace: str, name: str) -> Explanation:
    state = f"cannot be checked from pod {name}"
    if client is not None:
        remedy = advise_check("find out why", "steer why pod/{}", name, namespace=namespace)
        return wrong(state, Cause("client-not-running", "that pod is not running"), remedy)
    if not view.is_missing(Pod, namespace, name):
        cause = Cause("hidden", "you may not read pods in namespace {namespace}", namespace=namespace)
        return Explanation(grade=Grade.WAITING, state=state, cause=cause, undecided=True)
    cause = Cause(
        "client-not-found", "pod {pod} does not exist in namespace {namespace}", pod=name, namespace=namespace
    )
    return wrong(state, cause, f"use an existing pod: {listed(pod.name for pod in view.list(Pod, namespace))}")


class _Connection:
    """Checks the path from one client to one Service. `steps` collects the passed and skipped checks."""

    def __init__(self, view: View, service: Service, client: Pod) -> None:
        self._view = view
        self._service = service
        self._client = client
        self._connected: list[str] = []  # the Service ports that accepted a connection
        self._complete = True  # False once a step could not be checked
        self.steps: list[Finding] = []

    def failures(self) -> Iterator[Explanation]:
        view = self._view
        service = self._service
        if service.spec.type == "ExternalName" or not service.spec.selector:
            self._skip("connection", Unchecked("the Service leads to addresses that its author chose"))
            yield from (problem for problem in services.examine(view, service) if problem.grade < Grade.PAST)
            return
        lookup = resolution.of_service(view, service, self._client)
        if lookup.grade is Grade.FINE:
            self.steps += lookup.findings
            self._complete = not lookup.undecided
        else:
            yield lookup
        pods: Sequence[Pod] = ()
        if not view.may_list(Pod, service.namespace):
            self._skip("endpoints", Unchecked(f"you may not list pods in namespace {service.namespace}"))
        elif pods := services.endpoints(view, service):
            self.steps.append(Finding(text=f"endpoints: {listed(pod.name for pod in pods)}"))
        else:
            idle = services.without_endpoints(view, service).behind(self._unreachable())
            yield replace(idle, grade=Grade.WRONG) if idle.grade is Grade.NOTE else idle  # this client needs it
            return
        if pods and not (pods := services.usable_from(service, self._client, pods)):
            yield services.no_local_endpoint(service, self._client).behind(self._unreachable())
            return
        families = families_of(service)
        failures: list[Explanation] = []
        for family in families:
            failures = list(self._over(family, pods))
            is_second = family is not families[0]
            yield from (
                replace(fault, state=f"{fault.state} over {family.name}") if is_second else fault for fault in failures
            )
            if failures:
                break
        if not failures:
            yield from self._large_packets(pods)
        if untranslated := hazards.headless_port(service, pods):
            yield replace(untranslated, undecided=True)
        if len(service.spec.ports) > listeners.MAX_PORTS:
            self._skip("the other ports", Unchecked(f"only the first {listeners.MAX_PORTS} are tried"))

    def success(self) -> Explanation:
        if not self._connected:
            state = f"shows no fault for pod {self._client.name}, but no connection was tested"
            return Explanation(grade=Grade.FINE, state=state, undecided=True)
        state = f"accepts connections from pod {self._client.name} on port {listed(dict.fromkeys(self._connected))}"
        return Explanation(
            grade=Grade.FINE, state=state if self._complete else f"{state}, but not every step was checked"
        )

    def _large_packets(self, endpoints: Sequence[Pod]) -> Iterator[Explanation]:
        loss = packets.large_packets_lost(self._view, self._client, endpoints)
        if isinstance(loss, Unchecked):
            self._skip("large packets", loss)
        elif loss is not None:
            yield loss.behind(f"is unreliable from pod {self._client.name}")

    def _over(self, family: Family, endpoints: Sequence[Pod]) -> Iterator[Explanation]:
        """Check the Service's ports with the addresses of one family."""
        spec = self._service.spec
        self._service = structs.replace(
            self._service, spec=structs.replace(spec, cluster_ip=family.first(spec.cluster_ips) or spec.cluster_ip)
        )
        self._client, *pods = (services.with_address(pod, family) for pod in (self._client, *endpoints))
        usable = [pod for pod in pods if family is not IPV6 or pod.status.pod_ip]
        lacking = self._client if not self._client.status.pod_ip else pods[0] if pods and not usable else None
        if lacking is not None:
            yield services.without_address(lacking, family, self._unreachable())
            return
        for port in spec.ports[: listeners.MAX_PORTS]:
            yield from self._port(port, usable)

    def _port(self, port: ServicePort, endpoints: Sequence[Pod]) -> Iterator[Explanation]:
        """Check one port: the connection to each pod, the pods' sockets, and then the connection to the cluster IP."""
        view = self._view
        service = self._service
        client = self._client
        state = self._unreachable(port)
        pods = [pod for pod in endpoints if listeners.target_port(pod, port)][: listeners.MAX_PODS]
        through_service, direct = self._connect(port, pods)
        listening = (
            listeners.of_port(view, service, port, endpoints, unreachable=self._unreachable()) if endpoints else None
        )
        failures: list[Explanation] = []
        for pod in pods:
            outcome = direct.get(pod.name)
            if failure := self._to_pod(
                pod, port, outcome, listens=listening is None or listening.grade is not Grade.WRONG
            ):
                failures.append(failure)
        if failures:
            partly = f"fails from pod {client.name} for {len(failures)} of {several(len(pods), 'checked pod')}"
            yield by_severity(failures)[0].behind(state if len(failures) == len(pods) else partly)
        reached = [name for name, outcome in direct.items() if outcome is Outcome.CONNECTED]
        if reached:
            self.steps.append(Finding(text=f"policies and path, port {port.port}: connected to pod {listed(reached)}"))
        if listening is not None and listening.grade is Grade.WRONG:
            yield listening
            return
        if listening is not None and not (reached and listening.undecided):
            self.steps += listening.findings
        if failures:
            return
        # A connection shows only that small packets pass, and only for the pods that were tried.
        if fault := podnetwork.of_paths(view, client, endpoints):
            yield fault.behind(f"is unreliable from pod {client.name}")
            return
        if through_service is Outcome.CONNECTED:
            self.steps.append(
                Finding(text=f"Service rules: connected to {host_port(service.spec.cluster_ip, port.port)}")
            )
        elif through_service is not None:
            yield self._broken_address(port, through_service, pods_answer=bool(reached))
        if through_service is Outcome.CONNECTED or (service.headless and reached):
            self._connected.append(str(port.port))

    def _connect(self, port: ServicePort, pods: Sequence[Pod]) -> tuple[Outcome | None, dict[str, Outcome]]:
        """Try to connect, and return the outcomes for the cluster IP and by pod name.

        Inconclusive outcomes are omitted.
        """
        service = self._service
        step = f"connection to port {port.port}"
        namespace = self._view.get(Namespace, "", service.namespace)
        in_mesh = Unchecked("the mesh's proxy accepts every connection itself")
        if port.protocol != "TCP":
            self._skip(step, Unchecked(f"{port.protocol} is not probed"))
            return None, {}
        if mesh.mode(service, namespace.metadata.labels if namespace is not None else {}):
            self._skip(step, in_mesh)
            return None, {}
        targets: list[tuple[Service | Pod, int]] = [(pod, listeners.target_port(pod, port)) for pod in pods]
        outcomes = self._view.nodes.connect(
            self._client, targets + ([] if service.headless else [(service, port.port)])
        )
        if isinstance(outcomes, Unchecked):
            self._skip(step, outcomes)
            return None, {}
        through_service = None if service.headless else outcomes[-1]
        direct = {pod.name: outcome for pod, outcome in zip(pods, outcomes, strict=False)}
        if through_service is Outcome.CONNECTED and direct and Outcome.CONNECTED not in direct.values():
            self._skip(step, Unchecked("a proxy, such as the mesh's, accepted the connection instead of a pod"))
            return None, {}
        return through_service, direct

    def _to_pod(self, pod: Pod, port: ServicePort, outcome: Outcome | None, *, listens: bool) -> Explanation | None:
        """Explain why the client cannot reach a pod's socket."""
        if outcome is Outcome.CONNECTED:
            return None
        client = self._client
        number = listeners.target_port(pod, port)
        verdict = connections.between(self._view, client, pod, port.protocol, number)
        attempt = Cause(
            "connection-fails",
            "a connection to port {port} of pod {pod} fails ({outcome})",
            port=number,
            pod=pod.name,
            outcome=outcome,
        )
        if outcome is Outcome.REFUSED and not verdict.is_refusal:  # the packets arrived: a policy would drop them
            return (
                symptom("", attempt, "check that it listens" + (" on ::" if ":" in pod.status.pod_ip else ""))
                if listens
                else None
            )
        if verdict.denial is not None:
            return verdict.denial.behind("", *([Finding(text=str(attempt))] if outcome else []))
        if outcome is None:
            unchecked = Unchecked(verdict.doubt)
            self.steps.append(
                unchecked.finding("policies") if verdict.doubt else Finding(text=f"policies: {verdict.text}")
            )
            return podnetwork.known_fault(self._view, client, pod)
        if not listens:
            return None
        return podnetwork.between(self._view, client, pod, attempt, verdict.doubt)

    def _broken_address(self, port: ServicePort, outcome: Outcome, *, pods_answer: bool) -> Explanation:
        """Explain a failed connection to the cluster IP. `pods_answer` is whether direct connections succeeded."""
        node = self._client.spec.node_name
        attempt = Cause(
            "connection-fails",
            "a connection to {address} fails ({outcome})",
            address=host_port(self._service.spec.cluster_ip, port.port),
            outcome=outcome,
        )
        if not pods_answer:
            cause = attempt.wrapped("{cause}, and you may not read the pods and policies behind it")
            return symptom(self._unreachable(port), cause, "ask the Service's owner to check it")
        cause = Cause(
            "service-rules-broken",
            "the Service's rules on node {node} do not work: {attempt}, although its pods accept connections",
            node=node,
            attempt=attempt,
        )
        return wrong(
            self._unreachable(port),
            cause,
            advise_check("if the Service did not change just now, check the node", "steer why node/{}", node),
        )

    def _unreachable(self, port: ServicePort | None = None) -> str:
        on_port = f" on port {port.port}" if port is not None and len(self._service.spec.ports) > 1 else ""
        return f"is unreachable from pod {self._client.name}{on_port}"

    def _skip(self, step: str, unchecked: Unchecked) -> None:
        self._complete = False
        self.steps.append(unchecked.finding(step))
