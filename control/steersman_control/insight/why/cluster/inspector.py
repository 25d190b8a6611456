"""Queries node agents for live state. Each query needs the permission that the caller would need to check by hand.

    sockets         create pods/portforward     of that pod
    resolve         create pods/exec            of the client pod
    connect         create pods/exec            of the client pod
    paths           create pods/exec            of the client pod
    routings        none: nothing is sent, and `urls.py` shows only routes that the caller may read
    responses       get services/proxy          of every backend of the route
    loads, backends none beyond reading the object, but the names of failed lookups need `may_exec`
    programs' names get nodes/proxy             of that node
    volumes         get nodes/proxy             of that node

Callers pass objects, never addresses, so that packets go only to a Service with a selector, to its pods, or to a node's own
proxy. A question that cannot be asked or answered returns `Unchecked`, and a rule then draws no conclusion.

At most ten pods and ten proxies are asked.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple, Protocol

import msgspec

from steersman.types import Pod, Service
from steersman.types.proxy import Route
from steersman_common.nodes import inspections
from steersman_common.nodes.inspections import (
    NodeLoad,
    Outcome,
    PathFault,
    PodLoad,
    Resolution,
    Response,
    Routing,
    Sockets,
    Url,
)
from steersman_common.volumes.listing import Disks
from steersman_control.transport.questions import ListVolumes, Question, Unchecked

MAX_PROXIES: Final = 10  # the most proxies whose configurations are compared
MAX_CONCURRENT: Final = 16  # questions; more could time out in an agent's queue


Questions = dict[tuple[str, Question], Any]  # by node and question: the type of the reply


class Right(NamedTuple):
    """An RBAC permission that a query needs."""

    verb: str
    resource: str
    subresource: str
    namespace: str
    name: str


class Link(Protocol):
    """Sends questions to the agents on behalf of one caller."""

    def permits(self, right: Right) -> bool: ...

    def ask(self, questions: Sequence[tuple[str, Question]]) -> list[bytes | Unchecked]:
        """Ask each node its question, all at once."""
        ...

    def ready_nodes(self) -> list[str]: ...


NO_LINK: Final = Unchecked("nodes can be asked only about the present")
PASSIVE: Final = Unchecked("the dashboard sends no requests, but `steer why` does")
DEFERRED: Final = Unchecked("there was no time to ask the node")


class Inspector:
    """Queries node agents. Replies are cached, so that all rules of one answer see the same state.

    If it is `passive`, it sends no request through a proxy.
    """

    def __init__(self, link: Link | None = None, *, passive: bool = False) -> None:
        self._link = link
        self._passive = passive
        self.silent: set[str] = set()  # nodes that did not answer in time, and whose logs would take as long
        self._rights: dict[Right, bool] = {}
        self._replies: dict[tuple[str, Question], Any] = {}
        self._deferred: Questions | None = None
        self._covered_by: dict[tuple[str, Question], tuple[str, Question]] = {}  # a question that answers another too

    @contextmanager
    def deferring(self) -> Iterator[Questions]:
        """Collect new questions for `ask_all`, instead of asking them. Meanwhile, their replies are `Unchecked`."""
        self._deferred = {}
        try:
            yield self._deferred
        finally:
            self._deferred = None

    def ask_all(self, questions: Questions) -> None:
        """Ask questions concurrently, and remember the replies."""
        questions = {self._covered_by.get(question, question): reply for question, reply in questions.items()}
        new = [question for question in questions if question not in self._replies]
        while new and self._link is not None:
            batch = new[:MAX_CONCURRENT]
            new = new[MAX_CONCURRENT:]
            for question, reply in zip(batch, self._link.ask(batch), strict=True):
                self._replies[question] = _decoded(reply, questions[question], question[0])
                if isinstance(reply, Unchecked) and reply.is_timeout:
                    self.silent.add(question[0])

    def sockets(
        self, pods: Sequence[Pod], ports: Callable[[Pod], Sequence[int]], *, owners: bool = False, connect: bool = False
    ) -> list[Sockets | Unchecked]:
        """Return each pod's listening sockets, and whether its `ports` accept connections. See `ListSockets`."""
        questions: list[tuple[str, Question] | Unchecked] = []
        for pod in pods:
            node = pod.spec.node_name
            name_programs = owners and self._may_read_pages(node)
            question = inspections.ListSockets(
                pod.namespace, pod.name, tuple(ports(pod)), owners, name_programs, connect
            )
            denial = self._denial(Right("create", "pods", "portforward", pod.namespace, pod.name))
            questions.append(denial or (node, question))
            if connect:
                self._covered_by[node, msgspec.structs.replace(question, connect_to_all=False)] = node, question
        return self._ask(questions, Sockets)

    def resolve(self, client: Pod, service: Service) -> Resolution | Unchecked:
        question = inspections.Resolve(client.namespace, client.name, service.namespace, service.name)
        reply: Resolution | Unchecked = self._ask([self._from(client, question)], Resolution)[0]
        return reply

    def connect(self, client: Pod, targets: Sequence[tuple[Service | Pod, int]]) -> list[Outcome] | Unchecked:
        """Connect to the cluster IP of a Service that has a selector, and to its pods."""
        addresses = tuple(
            (target.spec.cluster_ip if isinstance(target, Service) else target.status.pod_ip, port)
            for target, port in targets
        )
        question = inspections.Connect(client.namespace, client.name, addresses)
        reply: list[Outcome] | Unchecked = self._ask([self._from(client, question)], list[Outcome])[0]
        return reply

    def paths(self, client: Pod, nodes: Sequence[str]) -> dict[str, PathFault | None] | Unchecked:
        """Send large pings from a client's node to other nodes. See `MeasurePaths`."""
        question = self._from(client, inspections.MeasurePaths(tuple(nodes)))
        reply: dict[str, PathFault | None] | Unchecked = self._ask([question], dict[str, PathFault | None])[0]
        return reply

    def pod_loads(self, pods: Sequence[Pod]) -> list[PodLoad | Unchecked]:
        return self._ask(
            [(pod.spec.node_name, inspections.MeasurePod(pod.namespace, pod.name)) for pod in pods], PodLoad
        )

    def node_load(self, node: str) -> NodeLoad | Unchecked:
        reply: NodeLoad | Unchecked = self._ask([(node, inspections.MeasureNode())], NodeLoad)[0]
        return reply

    def backends(self, service: Service, node: str = "") -> dict[str, int] | Unchecked:
        """The number of endpoints for each port name, as the Service proxy of this node, or of any node, selects them."""
        nodes = [node] if node else self._link.ready_nodes()[:1] if self._link is not None else []
        question = inspections.CountBackends(service.namespace, service.name)
        replies: list[dict[str, int] | Unchecked] = self._ask([(name, question) for name in nodes], dict[str, int])
        return replies[0] if replies else Unchecked("no ready node can be asked")

    def volumes(self, nodes: Sequence[str], parents: Sequence[str]) -> dict[str, Disks | Unchecked]:
        """The volumes on each node's disks. `parents` are more directories to search."""
        denial = NO_LINK if self._link is None else Unchecked("you may not get nodes/proxy")
        questions = [(node, ListVolumes(tuple(parents))) if self._may_read_pages(node) else denial for node in nodes]
        return dict(zip(nodes, self._ask(questions, Disks), strict=True))

    def may_exec(self, pod: Pod) -> bool:
        return self._denial(Right("create", "pods", "exec", pod.namespace, pod.name)) is None

    def routings(self, url: Url, gateway: str | None, namespace: str) -> dict[str, Routing | Unchecked]:
        """The configuration of each node's proxy. It may be about objects that the caller may not read."""
        nodes = self._link.ready_nodes()[:MAX_PROXIES] if self._link is not None else []
        question = inspections.FindRoute(url, gateway=gateway, namespace=namespace)
        replies = self._ask([(node, question) for node in nodes], Routing)
        routings: dict[str, Routing | Unchecked] = dict(zip(nodes, replies, strict=True))
        for node, routing in routings.items():
            if isinstance(routing, Routing) and routing.port_taken and self._may_read_pages(node):
                (routings[node],) = self._ask([(node, msgspec.structs.replace(question, name_programs=True))], Routing)
        return routings

    def responses(self, nodes: Sequence[str], url: Url, route: Route, gateway: str) -> list[Response | Unchecked]:
        """Send a GET request through these nodes' proxies. All backends must be Services with a selector."""
        services = (backend.service.partition("/") for backend in route.backends)
        denials = (self._denial(Right("get", "services", "proxy", namespace, name)) for namespace, _, name in services)
        denial = PASSIVE if self._passive else next(filter(None, denials), None)
        return self._ask([denial or (node, inspections.SendRequest(url, route, gateway)) for node in nodes], Response)

    def _from(self, client: Pod, question: Question) -> tuple[str, Question] | Unchecked:
        """Address a question to the client's node, if the caller may exec into the client."""
        denial = self._denial(Right("create", "pods", "exec", client.namespace, client.name))
        return denial or (client.spec.node_name, question)

    def _may_read_pages(self, node: str) -> bool:
        return self._denial(Right("get", "nodes", "proxy", "", node)) is None

    def _denial(self, right: Right) -> Unchecked | None:
        if self._link is None:
            return NO_LINK
        if right not in self._rights:
            self._rights[right] = self._link.permits(right)
        if self._rights[right]:
            return None
        return Unchecked(
            f"you may not {right.verb} {right.resource}/{right.subresource} in namespace {right.namespace}"
        )

    def _ask(self, questions: Sequence[tuple[str, Question] | Unchecked], reply_type: Any) -> list[Any]:
        asked = {question: reply_type for question in questions if isinstance(question, tuple)}
        if self._deferred is not None and self._link is not None:
            self._deferred.update(asked)
        else:
            self.ask_all(asked)
        unasked = NO_LINK if self._link is None else DEFERRED
        return [
            self._replies.get(self._covered_by.get(question, question), unasked)
            if isinstance(question, tuple)
            else question
            for question in questions
        ]


def _decoded(reply: bytes | Unchecked, reply_type: Any, node: str) -> Any:
    try:
        return reply if isinstance(reply, Unchecked) else msgspec.json.decode(reply, type=reply_type)
    except msgspec.DecodeError:
        return Unchecked(f"this member does not understand the reply of node {node}")
