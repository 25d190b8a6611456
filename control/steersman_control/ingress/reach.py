"""Limits a route's backends to what the pods of its namespace may reach.

Envoy connects from the host's network, where NetworkPolicies do not stop it. That is right for a namespace's own
Services, and for those that a ReferenceGrant opens. An ExternalName Service or an `auth-url` can name anything else:

- Another namespace's Service is checked here, against the policies of both namespaces.
- Any other name is resolved by each node, which checks the addresses (`steersman_node.envoy.destinations`). The
  namespace's egress policies are sent along, as address blocks.

A team chooses its pods' labels, so a namespace may reach whatever a pod with any labels may reach.

Requests for a refused backend fail with 503 or 500.
"""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from msgspec.structs import replace

from steersman.selectors import EVERYTHING
from steersman.types import KubeObject, ObjectMeta, Service
from steersman.types.networking import PodPeer
from steersman.types.proxy import AddressBlock, Backend, Chain, Port
from steersman_common.network import destinations, networkpolicies
from steersman_common.network.networkpolicies import EGRESS, INGRESS, Block, Group, ParsedNetworkPolicy, Party
from steersman_control.ingress.claims import PASSTHROUGH, Claim
from steersman_control.ingress.gateway.references import INVALID_BACKEND, Lookup
from steersman_control.ingress.rules import ALL, Rule

MAX_ALIASES: Final = 4  # the most Services in a chain of ExternalNames
# [POD.]SERVICE.NAMESPACE[.svc[.DOMAIN]], as a pod's resolver would complete it
CLUSTER_NAME: Final = re.compile(r"(?:([-\w]+)\.)??([-\w]+)\.([-\w]+)(\.svc(\.cluster\.local)?\.?)?", re.ASCII)
NO_ADDRESS: Final = "0.0.0.0"  # a placeholder for a pod that does not exist yet


class UnreachableError(Exception):
    """A backend that the namespace may not reach. The message says why."""


@dataclass(frozen=True, slots=True)
class Network:
    """The cluster state that reachability depends on. `policies` and `pods` are by namespace."""

    lookup: Lookup
    namespaces: Mapping[str, ObjectMeta]
    policies: Mapping[str, Sequence[ParsedNetworkPolicy]]
    pods: Callable[[str], Iterable[PodPeer]]

    def labels_of(self, namespace: str) -> Mapping[str, str]:
        return self.namespaces.get(namespace, ObjectMeta()).labels


class Reach:
    """Checks the backends of one configuration.

    Attributes:
        problems: objects with a backend that is refused, and why.
        held_external: objects that hold requests, each with a Service of theirs that leads out of the cluster.
    """

    def __init__(self, network: Network) -> None:
        self.problems: list[tuple[KubeObject, str]] = []
        self.held_external: list[tuple[KubeObject, str]] = []
        self._network = network
        self._aliases: dict[str, bool] = {}  # whether each Service is an ExternalName
        self._checked: dict[tuple[str, Backend], tuple[Backend | None, str]] = {}

    def rule(self, rule: Rule) -> Rule:
        """Remove a rule's forbidden backends. If its auth server is forbidden, the rule rejects all requests."""
        route, owner = rule.route, rule.owner
        if owner is None or (
            route.external_auth is None and not route.mirrors and not any(map(self._is_alias, route.backends))
        ):
            return rule
        backends = self._backends(route.backends, owner)
        if route.hold:
            self.held_external += [(owner, backend.service) for backend in backends if self._is_alias(backend)]
        mirrors = tuple(
            replace(mirror, backend=target)
            for mirror in route.mirrors
            if (target := self._backend(mirror.backend, owner))
        )
        route = replace(route, backends=backends, mirrors=mirrors)
        refused = backends != rule.route.backends and not any(backend.service for backend in backends)
        if (auth := route.external_auth) is not None and (
            auth.host or auth.backend.address not in destinations.OWN_LISTENERS
        ):
            server = self._check(auth.backend, owner.namespace, owner)
            refused |= server is None
            route = replace(route, external_auth=replace(auth, backend=server or INVALID_BACKEND))
        return dataclasses.replace(rule, route=route.closed() if refused else route)

    def ports(self, ports: Sequence[Port], claims: Iterable[Claim]) -> tuple[Port, ...]:
        """Remove the forbidden passthrough backends from ports."""
        owners = {(claim.namespace, claim.domain): claim.source.obj for claim in claims if claim.kind == PASSTHROUGH}

        def checked(chain: Chain) -> Chain:
            if not any(map(self._is_alias, chain.backends)):
                return chain
            owner = owners.get((chain.backends[0].service.partition("/")[0], next(iter(chain.server_names), ALL)))
            return replace(chain, backends=self._backends(chain.backends, owner))

        return tuple(replace(port, chains=tuple(map(checked, port.chains))) for port in ports)

    def _backends(self, backends: Iterable[Backend], owner: KubeObject | None) -> tuple[Backend, ...]:
        return tuple(
            self._backend(backend, owner) or replace(INVALID_BACKEND, weight=backend.weight) for backend in backends
        )

    def _is_alias(self, backend: Backend) -> bool:
        if (is_alias := self._aliases.get(backend.service)) is None:
            service: Service | None = self._network.lookup("Service", backend.service) if backend.service else None
            is_alias = self._aliases[backend.service] = service is not None and service.spec.type == "ExternalName"
        return is_alias

    def _backend(self, backend: Backend, owner: KubeObject | None) -> Backend | None:
        """Return the checked backend, or None if it is forbidden. An ExternalName is checked against its own namespace."""
        return self._check(backend, backend.service.partition("/")[0], owner) if self._is_alias(backend) else backend

    def _check(self, backend: Backend, origin: str, owner: KubeObject | None) -> Backend | None:
        if (origin, backend) not in self._checked:
            self._checked[origin, backend] = self._decide(backend, origin)
        checked, problem = self._checked[origin, backend]
        if problem and owner is not None:
            self.problems.append((owner, problem))
        return checked

    def _decide(self, backend: Backend, origin: str) -> tuple[Backend | None, str]:
        """Return the backend to use for namespace `origin`, or None if it is forbidden, and a warning or ""."""
        name = f"Service {backend.service}" if backend.service else backend.address
        try:
            target, host, port = self._follow(replace(backend, origin=origin))
            if host:
                self._check_address(host, origin)
        except UnreachableError as error:
            return None, f"the backend {name} is refused: {error}"
        egress = self._egress_blocks(origin, port) if host else None
        denial = "" if host else self._denial(origin, target)
        if egress is not None and not egress:
            denial = f"no egress policy of namespace {origin} allows TCP port {port} outside the cluster"
        return (None, f"the backend {name} is refused: {denial}") if denial else (replace(target, egress=egress), "")

    def _follow(self, backend: Backend) -> tuple[Backend, str, int]:
        """Resolve ExternalNames. Return the final backend, its external host ("" for an ordinary Service) and its port."""
        if backend.address:
            host, _, number = backend.address.rpartition(":")
            in_cluster = self._service_named(host, replace(backend, address="", port=number))
            if in_cluster is None:
                return backend, host, int(number)
            backend = in_cluster
        for _ in range(MAX_ALIASES):
            service: Service | None = self._network.lookup("Service", backend.service)
            ports = service.spec.ports if service is not None else ()
            number = next((str(port.port) for port in ports if port.name == backend.port), backend.port)
            if not number.isdigit():
                raise UnreachableError(f"it has no port named {backend.port}")
            if service is None or service.spec.type != "ExternalName":
                return backend, "", int(number)
            in_cluster = self._service_named(service.spec.external_name, replace(backend, port=number))
            if in_cluster is None:
                return backend, service.spec.external_name, int(number)
            backend = in_cluster
        raise UnreachableError("its ExternalName Services form a loop")

    def _service_named(self, host: str, backend: Backend) -> Backend | None:
        """The backend with the Service that a DNS name stands for. None: the name is outside the cluster.

        A name without "svc", such as web.shop, is a Service's only if that Service exists.
        """
        host = host.lower()
        name = CLUSTER_NAME.fullmatch(host)
        if name is None:
            return None
        key = f"{name[3]}/{name[2]}"
        service: Service | None = self._network.lookup("Service", key)
        if service is None:
            return replace(backend, service=key) if name[4] else None
        port = backend.port
        if service.spec.cluster_ip == "None":  # a headless Service resolves to its pods, so this is a target port
            port = next((str(entry.port) for entry in service.spec.ports if str(entry.target_port) == port), port)
        return replace(backend, service=key, port=port, hostname=name[1] or "")

    def _check_address(self, host: str, origin: str) -> None:
        """Refuse what the nodes would refuse, if that is known without DNS, so that the author gets an event."""
        address = destinations.parse("127.0.0.1" if host.rstrip(".") == "localhost" else host)
        if address is None or destinations.is_exempt(
            address, self._network.namespaces.get(origin, ObjectMeta()).annotations
        ):
            return
        if kind := destinations.special_purpose(address):
            raise UnreachableError(f"{host} is {kind} of the node. {destinations.remedy(origin)}")

    # --- NetworkPolicies ---

    def _egress_policies(self, origin: str) -> list[ParsedNetworkPolicy]:
        """Return a namespace's egress policies, widened to all pods. Return none unless one policy isolates every pod."""
        policies = [policy for policy in self._network.policies.get(origin, ()) if EGRESS in policy.rules]
        if all(policy.subjects.pods != EVERYTHING for policy in policies):
            return []
        all_pods = Group(EVERYTHING, origin)
        return [ParsedNetworkPolicy(policy.key, all_pods, {EGRESS: policy.rules[EGRESS]}) for policy in policies]

    def _egress_blocks(self, origin: str, port: int) -> tuple[AddressBlock, ...] | None:
        """Return the external addresses that a namespace may reach on a port, or None if they are unrestricted."""
        policies = self._egress_policies(origin)
        rules = [rule for policy in policies for rule in policy.rules[EGRESS]]
        rules = [rule for rule in rules if networkpolicies.opens(rule, "TCP", port, Party(NO_ADDRESS))]
        if not policies or any(rule.peers is None for rule in rules):
            return None
        blocks = (peer for rule in rules for peer in rule.peers or () if isinstance(peer, Block))
        return tuple(AddressBlock(cidr=block.cidr, excepted=block.excepted) for block in blocks)

    def _denial(self, origin: str, backend: Backend) -> str:
        """Return why no pod of a namespace may reach a Service's pods, or "" if some pod may."""
        service: Service | None = self._network.lookup("Service", backend.service)
        if service is None or service.namespace == origin:
            return ""
        ingress_policies = (
            policy for policy in self._network.policies.get(service.namespace, ()) if INGRESS in policy.rules
        )
        policies = [*self._egress_policies(origin), *map(_for_any_client_labels, ingress_policies)]
        port = next((port for port in service.spec.ports if backend.port in (str(port.port), port.name)), None)
        if not policies or port is None:
            return ""
        selector, target_port = service.spec.selector, port.target_port or port.port
        pods = [pod for pod in self._network.pods(service.namespace) if selector.items() <= pod.metadata.labels.items()]
        for pod in pods or [PodPeer(metadata=ObjectMeta(labels=selector))]:
            named_ports = {(port.protocol, port.name): (port.container_port,) for port in pod.ports}
            number = target_port if isinstance(target_port, int) else named_ports.get(("TCP", target_port), (0,))[0]
            server = Party(pod.address or NO_ADDRESS, "server", service.namespace, pod.metadata.labels, named_ports)
            client = Party(server.address, "client", origin)  # any pod address will do for matching an ipBlock
            decision = networkpolicies.decide(policies, client, server, "TCP", number, self._network.labels_of)
            if not decision.allowed:
                denying_namespace = origin if decision.direction == EGRESS else service.namespace
                return (
                    f"the NetworkPolicies of namespace {denying_namespace} do not allow connections from namespace {origin} to "
                    f"Service {service.key}"
                )
        return ""


def _for_any_client_labels(policy: ParsedNetworkPolicy) -> ParsedNetworkPolicy:
    """Return a policy's ingress rules, with peers that are selected by their namespace alone."""

    def widen(peer: Group | Block) -> Group | Block:
        return dataclasses.replace(peer, pods=EVERYTHING) if isinstance(peer, Group) else peer

    rules = (
        dataclasses.replace(rule, peers=rule.peers and tuple(map(widen, rule.peers))) for rule in policy.rules[INGRESS]
    )
    return dataclasses.replace(policy, rules={INGRESS: tuple(rules)})
