"""Builds Envoy's whole configuration incrementally.

Input objects are immutable, so each resource is cached with its inputs and rebuilt only when an input is replaced. With
1,000 hosts, a change costs one host's rebuild and one pass to join all hosts.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

from steersman.types import ConfigMap, EndpointSlice, Secret, Service
from steersman.types.proxy import Backend, BackendTLS, ClientValidation, Port, ProxyHost, ProxyPorts, Route
from steersman_node.envoy import basicauth, clusters, endpoints, holding, hosts, listeners, mesh, secrets
from steersman_node.envoy.holding import Phase, Phases
from steersman_node.envoy.mesh import Member, MeshPort, Ranges
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS, Resource, Snapshot, resource
from steersman_node.envoy.tracing import Collectors, Tracing
from steersman_node.envoy.trials import Trials

log = logging.getLogger(__name__)
T = TypeVar("T")
ACCESS_LOG: Final = "access.log"
NO_RANGES: Final = Ranges()

OnRefusedRule = Callable[[str, str, Sequence[Route]], None]


@dataclass(frozen=True, slots=True)
class Inputs:
    """The objects from the control plane that the configuration is built from, by key.

    Attributes:
        slices: the EndpointSlices of a Service, by its key.
        member: this node's mesh settings, or None if it is not in the mesh.
        traces: the collectors that receive request traces.
        resolve: the allowed addresses for a backend's host and port.
        phases: the phase of each backend whose requests may wait.
    """

    ports: ProxyPorts
    hosts: Mapping[str, ProxyHost]
    services: Mapping[str, Service]
    slices: Callable[[str], Iterable[EndpointSlice]]
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    config_maps: Mapping[str, ConfigMap] = field(default_factory=dict)
    member: Member | None = None
    traces: Collectors = field(default_factory=Collectors)
    resolve: Callable[[Backend, str, int], Iterable[str]] = lambda _backend, _host, _port: ()
    phases: Phases = field(default_factory=dict)


class Memo:
    """A cache of results, with the inputs that they were made from."""

    def __init__(self) -> None:
        self._entries: dict[Any, tuple[tuple[Any, ...], Any]] = {}
        self._used: set[Any] = set()

    def get(self, key: Any, sources: tuple[Any, ...], make: Callable[[], T]) -> T | None:
        """Return the cached result for `key` if its `sources` are still the same objects. Otherwise call `make`.

        If `make` fails, return the previous result or None, so that one bad object does not affect the others.
        """
        self._used.add(key)
        entry = self._entries.get(key)
        if (
            entry is None
            or len(entry[0]) != len(sources)
            or any(a is not b for a, b in zip(entry[0], sources, strict=True))
        ):
            value: T | None = entry[1] if entry is not None else None
            try:
                value = make()
            except Exception:
                log.exception("cannot build the Envoy resource %s from the control plane's configuration", key)
            entry = self._entries[key] = sources, value
        result: T | None = entry[1]
        return result

    def previous(self, key: Any) -> Any:
        """Return the last result for a key, even if its inputs have changed."""
        return self._entries.get(key, ((), None))[1]

    def forget(self) -> None:
        """Drop the entries that were not used since the last call."""
        if len(self._used) != len(self._entries):
            self._entries = {key: self._entries[key] for key in self._used}
        self._used = set()


class Configuration:
    """Builds configuration snapshots.

    Args:
        own: the default certificate, for server names that have no other.
        folder: the directory of the access log and the sockets.
        refused: called with the key, the reason and the routes of each rule that Envoy rejects.
        listen: the address of the listeners.
    """

    def __init__(self, own: secrets.Pair, folder: Path, refused: OnRefusedRule, listen: str = "0.0.0.0") -> None:
        self.trials: Trials[hosts.Part] = Trials(self._part_refused)
        self._offered: dict[str, Mapping[str, hosts.Part]] = {}  # the current parts of each route table
        self._refused = refused
        self._default_certificate = own
        self._folder = folder
        self._listen = listen
        self._memo = Memo()

    def snapshot(self, inputs: Inputs) -> Snapshot:
        """Return the complete desired configuration."""
        ports, tables = inputs.ports.ports, _hosts(inputs)
        meshed = mesh.ports(inputs.member, inputs.services, tables) if inputs.member is not None else ()
        tables |= self._default_hosts(meshed, tables, inputs)
        table_names = dict.fromkeys((*_tables(ports), *(port.table for port in meshed if port.table)))
        backends: dict[Backend, None] = {}
        self._offered = {}
        route_tables = _drop_failed(
            [(name, self._table(name, tables.get(name, ()), backends, inputs.phases)) for name in table_names]
        )
        backends |= dict.fromkeys(backend for port in ports for chain in port.chains for backend in chain.backends)
        backends |= dict.fromkeys(port.backend for port in meshed if not port.table)
        backends |= dict.fromkeys(inputs.traces.backends())
        backends_by_cluster = {
            clusters.cluster_name(backend): backend for backend in backends if backend.service or backend.address
        }
        resources: dict[str, dict[str, Resource]] = {
            CLUSTERS: _drop_failed(
                [(clusters.PASSWORDS, self._passwords()), *self._clusters(backends_by_cluster, inputs)]
            ),
            ENDPOINTS: _drop_failed(self._endpoints(backends_by_cluster.values(), inputs)),
            SECRETS: _drop_failed(self._secrets(ports, backends_by_cluster.values(), inputs)),
            LISTENERS: _drop_failed(
                (f"{port.protocol.lower()}-{port.number}", self._listener(port, inputs.traces.cluster))
                for port in ports
            ),
            ROUTES: route_tables,
        }
        if any(isinstance(backend, clusters.HeldBackend) for backend in backends):
            resources[CLUSTERS] |= _drop_failed([(holding.GATE, self._gate())])
        if inputs.member is not None:
            self._add_mesh_resources(inputs.member, meshed, inputs.traces, resources)
        self._memo.forget()
        self.trials.retain(table_names, self._part_exists)
        return resources

    def _default_hosts(
        self, meshed: Iterable[MeshPort], tables: Mapping[str, Any], inputs: Inputs
    ) -> dict[str, list[ProxyHost]]:
        """Return the default routes of mesh ports that have no routes attached."""
        defaults = {}
        for port in meshed:
            if port.table and port.table not in tables:
                service = inputs.services[port.service]
                host = self._memo.get(("default", port.table), (service,), partial(mesh.default_routes, port, service))
                defaults[port.table] = [host] if host is not None else []
        return defaults

    def _parts(self, host: ProxyHost, phases: Phases) -> dict[str, hosts.Part]:
        """Split a host into parts, one for each rule. An unchanged part stays the same object, as `Trials` requires."""

        def build() -> dict[str, hosts.Part]:
            previous: dict[str, hosts.Part] = self._memo.previous(("parts", host.key)) or {}
            parts = {}
            for key, members in hosts.split(host).items():
                part = previous.get(key)
                own_phases = {name: phases[name] for name in holding.cluster_names(members) if name in phases}
                if part is None or part.routes != members or part.phases != own_phases:
                    try:
                        part = hosts.part(host.name, members, own_phases)
                    except Exception as error:
                        self._refused(key, str(error), members)
                        if any(route.restricts_access for route in members):
                            part = hosts.part(host.name, tuple(route.closed() for route in members))
                if part is not None:
                    parts[key] = part
            return parts

        held = (
            self._memo.get(("held", host.key), (host,), partial(holding.cluster_names, host.routes)) if phases else ()
        )
        return self._memo.get(("parts", host.key), (host, *map(phases.get, held or ())), build) or {}

    def _part_exists(self, key: str) -> bool:
        return any(key in parts or key.removesuffix(hosts.STAND_IN) in parts for parts in self._offered.values())

    def _part_refused(self, key: str, reason: str) -> None:
        members = next((parts[key].routes for parts in self._offered.values() if key in parts), ())
        self._refused(key, reason, members)

    def _table(
        self, name: str, members: Sequence[ProxyHost], backends: dict[Backend, None], phases: Phases
    ) -> Resource | None:
        """Build the route table for the hosts in `members`, and add its backends to `backends`."""
        parts_by_host = [self._parts(host, phases) for host in members]
        every_part = {key: part for parts in parts_by_host for key, part in parts.items()}
        chosen = self.trials.choose(name, every_part)
        for key, newest in every_part.items():
            served = chosen.get(key)
            if served is not newest and newest.restricts_access and not (served and served.may_stand_for(newest)):
                # Its requests would get the rule's earlier version, or a wider rule, without the restriction.
                chosen.pop(key, None)
                chosen |= self.trials.choose(name, {key + hosts.STAND_IN: newest.stand_in})
        self._offered[name] = every_part
        bodies = []
        for host, parts in zip(members, parts_by_host, strict=True):
            offered = {key: part for key in parts if (part := chosen.get(key) or chosen.get(key + hosts.STAND_IN))}
            body = self._memo.get(("host", host.key), (host, *offered.values()), partial(hosts.merge, host, offered))
            bodies.append(body or b"")
        backends.update((backend, None) for part in chosen.values() for backend in part.backends)
        table = self._memo.get(("table", name), tuple(bodies), partial(hosts.table, name, bodies))
        if table is not None:
            self.trials.offer(name, table.version, chosen)
        return table

    def _mesh_listeners(
        self, member: Member, meshed: tuple[MeshPort, ...], traces: Collectors, suffix: str
    ) -> dict[str, Resource]:
        """Return the mesh's listeners at `member.bridge`."""
        identity, out_name, in_name = (member.bridge, member.authority), mesh.OUT + suffix, mesh.IN + suffix
        outbound = self._memo.get(
            (out_name, identity, meshed, traces), (), lambda: resource(mesh.outbound(member, meshed, traces, out_name))
        )
        inbound = self._memo.get((in_name, identity), (), lambda: resource(mesh.inbound(member, in_name)))
        return _drop_failed([(out_name, outbound), (in_name, inbound)])

    def _add_mesh_resources(
        self,
        member: Member,
        meshed: tuple[MeshPort, ...],
        traces: Collectors,
        resources: dict[str, dict[str, Resource]],
    ) -> None:
        """Add the extra resources that the mesh needs."""
        resources[LISTENERS] |= self._mesh_listeners(member, meshed, traces, "")
        if member.second_bridge:
            resources[LISTENERS] |= self._mesh_listeners(
                replace(member, bridge=member.second_bridge), meshed, traces, "-ipv6"
            )
        resources[CLUSTERS] |= _drop_failed(
            [(mesh.IN, self._memo.get("passing on", (), lambda: resource(mesh.passing_on())))]
        )
        for name, pair in mesh.identities(member):
            secret = self._memo.get(
                ("identity", name, pair),
                (),
                lambda name=name, pair=pair: resource(secrets.certificate(name, pair)),  # type: ignore[misc]
            )
            resources[SECRETS] |= _drop_failed([(name, secret)])

    def _passwords(self) -> Resource | None:
        return self._memo.get("passwords", (), lambda: resource(clusters.passwords(self._folder / basicauth.SOCKET)))

    def _gate(self) -> Resource | None:
        return self._memo.get("gate", (), lambda: resource(holding.gate_cluster(self._folder)))

    def _clusters(self, named: Mapping[str, Backend], inputs: Inputs) -> Iterator[tuple[str, Resource | None]]:
        for name, backend in named.items():
            service, member = inputs.services.get(backend.service), inputs.member
            if member is not None and (backend.tls is not None or backend.service not in member.modes):
                member = None
            authority = member.authority if member is not None else b""
            local = self._local_endpoints(backend, member, inputs) if member is not None and backend.near else ()

            def make(
                backend: Backend = backend,
                service: Service | None = service,
                member: Member | None = member,
                local: tuple[str, ...] = local,
            ) -> Resource:
                cluster = clusters.cluster(clusters.plain_of(backend), service, in_mesh=member is not None)
                holding.limit_retries(cluster, backend)
                return resource(
                    mesh.join(cluster, service, member, local)
                    if member is not None and service is not None
                    else cluster
                )

            clients = tuple(map(member.pod_addresses.get, local)) if member is not None and member.second_bridge else ()
            yield name, self._memo.get(("cluster", name, local, clients), (service, authority), make)

    def _local_endpoints(self, backend: Backend, member: Member, inputs: Inputs) -> tuple[str, ...]:
        slices = tuple(inputs.slices(backend.service))
        key = "local endpoints", backend.service, member.pod_cidrs
        return self._memo.get(key, slices, partial(mesh.local_endpoints, slices, member)) or ()

    def _endpoints(self, backends: Iterable[Backend], inputs: Inputs) -> Iterator[tuple[str, Resource | None]]:
        member = inputs.member
        for name, backend in {clusters.endpoints_name(backend): backend for backend in backends}.items():
            service, slices = inputs.services.get(backend.service), tuple(inputs.slices(backend.service))
            if (target := clusters.external_target(backend, service)) is not None:
                yield name, self._external_endpoints(name, inputs.resolve(backend, *target), target[1])
                continue
            if inputs.phases.get(name) is Phase.HOLDING:
                yield name, self._refusing_endpoint(name)
                continue
            secured = member.secured if member is not None and backend.service in member.modes else NO_RANGES

            def make(
                name: str = name,
                backend: Backend = backend,
                service: Service | None = service,
                slices: tuple[EndpointSlice, ...] = slices,
                secured: Ranges = secured,
            ) -> Resource:
                addresses = (
                    endpoints.near(service, backend.port, slices, member.node, member.zone)
                    if backend.near and member is not None
                    else endpoints.addresses(service, backend.port, slices, backend.hostname)
                )
                return resource(clusters.assignment(name, addresses, secured))

            yield name, self._memo.get(("endpoints", name), (service, secured, *slices), make)

    def _refusing_endpoint(self, name: str) -> Resource | None:
        return self._memo.get(("refusing", name), (), lambda: resource(holding.refusing_assignment(name)))

    def _external_endpoints(self, name: str, addresses: Iterable[str], port: int) -> Resource | None:
        targets = [(address, port) for address in addresses]
        return self._memo.get(("external", name, *targets), (), lambda: resource(clusters.assignment(name, targets)))

    def _listener(self, port: Port, traces: Tracing | None) -> Resource | None:
        return self._memo.get(
            ("listener", port, traces),
            (),
            lambda: resource(listeners.listener(port, self._folder / ACCESS_LOG, self._listen, traces)),
        )

    # --- certificates ---

    def _secrets(
        self, ports: Sequence[Port], backends: Iterable[Backend], inputs: Inputs
    ) -> Iterator[tuple[str, Resource | None]]:
        yield (
            listeners.OWN_CERTIFICATE,
            self._memo.get(
                "own", (), lambda: resource(secrets.certificate(listeners.OWN_CERTIFICATE, self._default_certificate))
            ),
        )
        contexts = {backend.tls for backend in backends if backend.tls is not None}
        names = {name for port in ports for chain in port.chains for name in chain.certificates}
        for key in names | {tls.certificate for tls in contexts if tls.certificate}:
            yield f"certificate/{key}", self._certificate(key, inputs.secrets.get(key))
        for tls in contexts:
            if tls.verified:
                yield clusters.authorities_name(tls), self._authorities(tls, inputs)
        for validation in {chain.client_validation for port in ports for chain in port.chains}:
            if validation is not None:
                yield secrets.client_authorities_name(validation), self._client_authorities(validation, inputs)

    def _certificate(self, key: str, secret: Secret | None) -> Resource | None:
        def make() -> Resource:
            return resource(
                secrets.certificate(f"certificate/{key}", secrets.pair_of(secret) or self._default_certificate)
            )

        return self._memo.get(("certificate", key), (secret,), make)

    def _authorities(self, tls: BackendTLS, inputs: Inputs) -> Resource | None:
        name = clusters.authorities_name(tls)
        holders = _holders(tls.authorities, inputs)
        return self._memo.get(
            ("authorities", name),
            holders,
            lambda: resource(secrets.authorities(name, tls, holders, self._default_certificate)),
        )

    def _client_authorities(self, validation: ClientValidation, inputs: Inputs) -> Resource | None:
        holders = _holders(validation.authorities, inputs)
        return self._memo.get(
            validation,
            holders,
            lambda: resource(secrets.client_authorities(validation, holders, self._default_certificate)),
        )


def _holders(authorities: Iterable[str], inputs: Inputs) -> tuple[Secret | ConfigMap | None, ...]:
    """Return the objects with CA certificates, from their names "Kind/namespace/name"."""
    kinds: Mapping[str, Mapping[str, Any]] = {"Secret": inputs.secrets, "ConfigMap": inputs.config_maps}
    return tuple(kinds[kind].get(key) for kind, _, key in (authority.partition("/") for authority in authorities))


def _drop_failed(resources: Iterable[tuple[str, Resource | None]]) -> dict[str, Resource]:
    """Return the resources by name, without those that could not be built."""
    return {name: built for name, built in resources if built is not None}


def _hosts(inputs: Inputs) -> dict[str, list[ProxyHost]]:
    """Return the hosts by table."""
    tables: dict[str, list[ProxyHost]] = {}
    for key in inputs.ports.hosts:
        if (host := inputs.hosts.get(key)) is not None:  # otherwise it has not arrived yet
            tables.setdefault(host.namespace, []).append(host)
    return tables


def _tables(ports: Iterable[Port]) -> dict[str, None]:
    return dict.fromkeys(chain.table for port in ports for chain in port.chains if chain.table)
