"""Envoy's whole configuration, rebuilt only where something changed.

An input is never edited: a new one takes its place. So what was made from an object is kept with it,
and made again when the object is replaced. With 1,000 hosts a change costs one host, and one pass over the others to join
them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final, TypeVar

from node.envoy import basicauth, clusters, endpoints, hosts, listeners, mesh, secrets
from node.envoy.mesh import Member, MeshPort, Ranges
from node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS, Resource, Snapshot, resource
from node.envoy.tracing import Collectors, Tracing
from node.envoy.trials import Trials
from steersman.types import ConfigMap, EndpointSlice, Secret, Service
from steersman.types.proxy import Backend, BackendTLS, ClientValidation, Port, ProxyHost, ProxyPorts, Route

log = logging.getLogger(__name__)
T = TypeVar("T")
ACCESS_LOG: Final = "access.log"
NO_RANGES: Final = Ranges()

OnRefusedRule = Callable[[str, str, Sequence[Route]], None]


@dataclass(frozen=True, slots=True)
class Inputs:
    """What the control plane said, by kind and key.

    Attributes:
        slices: the EndpointSlices of a Service, by its key.
        member: this node in the mesh; None: it takes no part.
        traces: the collectors that receive request traces.
        resolve: the allowed addresses for a backend's host and port.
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


class Memo:
    """A cache of results, with the inputs that they were made from."""

    def __init__(self) -> None:
        self._made: dict[Any, tuple[tuple[Any, ...], Any]] = {}
        self._used: set[Any] = set()

    def get(self, key: Any, sources: tuple[Any, ...], make: Callable[[], T]) -> T | None:
        """The cached result for a key and these same objects, or else the result of `make`.

        When that fails, the previous result stays (None if there is none), so one bad object does not affect the
        others.
        """
        self._used.add(key)
        held = self._made.get(key)
        if (
            held is None
            or len(held[0]) != len(sources)
            or any(a is not b for a, b in zip(held[0], sources, strict=True))
        ):
            made: T | None = held[1] if held is not None else None
            try:
                made = make()
            except Exception:
                log.exception("cannot build the Envoy resource %s from the control plane's configuration", key)
            held = self._made[key] = sources, made
        found: T | None = held[1]
        return found

    def previous(self, key: Any) -> Any:
        """The last result for a key, whatever it was made from."""
        return self._made.get(key, ((), None))[1]

    def forget(self) -> None:
        """Drop the entries that were not used since the last call."""
        if len(self._used) != len(self._made):
            self._made = {key: self._made[key] for key in self._used}
        self._used = set()


class Configuration:
    """Makes snapshots.

    Args:
        own: the certificate for names without one.
        folder: of log and sockets.
        refused: is called with each rule that Envoy refuses, why, and its routes.
        listen: the address of the listeners.
    """

    def __init__(self, own: secrets.Pair, folder: Path, refused: OnRefusedRule, listen: str = "0.0.0.0") -> None:
        self.trials: Trials[hosts.Part] = Trials(self._part_refused)
        self._offered: dict[str, Mapping[str, hosts.Part]] = {}  # by table
        self._refused = refused
        self._own = own
        self._folder = folder
        self._listen = listen
        self._memo = Memo()

    def snapshot(self, inputs: Inputs) -> Snapshot:
        """Everything as it should be now."""
        ports, tables = inputs.ports.ports, _hosts(inputs)
        meshed = mesh.ports(inputs.member, inputs.services, tables) if inputs.member is not None else ()
        tables |= self._default_hosts(meshed, tables, inputs)
        names = dict.fromkeys((*_tables(ports), *(port.table for port in meshed if port.table)))
        backends: dict[Backend, None] = {}
        self._offered = {}
        route_tables = _made([(name, self._table(name, tables.get(name, ()), backends)) for name in names])
        backends |= dict.fromkeys(backend for port in ports for chain in port.chains for backend in chain.backends)
        backends |= dict.fromkeys(port.backend for port in meshed if not port.table)
        backends |= dict.fromkeys(inputs.traces.backends())
        named = {clusters.cluster_name(one): one for one in backends if one.service or one.address}
        found: dict[str, dict[str, Resource]] = {
            CLUSTERS: _made([(clusters.PASSWORDS, self._passwords()), *self._clusters(named, inputs)]),
            ENDPOINTS: _made(self._endpoints(named.values(), inputs)),
            SECRETS: _made(self._secrets(ports, named.values(), inputs)),
            LISTENERS: _made(
                (f"{port.protocol.lower()}-{port.number}", self._listener(port, inputs.traces.cluster))
                for port in ports
            ),
            ROUTES: route_tables,
        }
        if inputs.member is not None:
            self._join(inputs.member, meshed, inputs.traces, found)
        self._memo.forget()
        return found

    def _default_hosts(
        self, meshed: Iterable[MeshPort], tables: Mapping[str, Any], inputs: Inputs
    ) -> dict[str, list[ProxyHost]]:
        """The default routes of mesh ports that have no routes attached."""
        defaults = {}
        for port in meshed:
            if port.table and port.table not in tables:
                service = inputs.services[port.service]
                host = self._memo.get(("default", port.table), (service,), partial(mesh.default_routes, port, service))
                defaults[port.table] = [host] if host is not None else []
        return defaults

    def _parts(self, host: ProxyHost) -> dict[str, hosts.Part]:
        """A host's parts. A part whose routes are unchanged stays the same object, as `Trials` requires."""

        def build() -> dict[str, hosts.Part]:
            previous: dict[str, hosts.Part] = self._memo.previous(("parts", host.key)) or {}
            parts = {}
            for key, members in hosts.split(host).items():
                part = previous.get(key)
                if part is None or part.routes != members:
                    try:
                        part = hosts.part(host.name, members)
                    except Exception as error:
                        self._refused(key, str(error), members)
                if part is not None:
                    parts[key] = part
            return parts

        return self._memo.get(("parts", host.key), (host,), build) or {}

    def _part_refused(self, key: str, reason: str) -> None:
        members = next((parts[key].routes for parts in self._offered.values() if key in parts), ())
        self._refused(key, reason, members)

    def _table(self, name: str, members: Sequence[ProxyHost], backends: dict[Backend, None]) -> Resource | None:
        """A table of routes. The backends of the routes are added to `backends`."""
        wanted = [self._parts(host) for host in members]
        every_part = {key: part for parts in wanted for key, part in parts.items()}
        chosen = self.trials.choose(name, every_part)
        if len(chosen) < len(every_part):
            missing = {key: part for key, part in every_part.items() if key not in chosen and part.restricts_access}
            chosen |= self.trials.choose(name, {key + hosts.STAND_IN: part.stand_in for key, part in missing.items()})
        self._offered[name] = every_part
        bodies = []
        for host, parts in zip(members, wanted, strict=True):
            offered = {key: part for key in parts if (part := chosen.get(key) or chosen.get(key + hosts.STAND_IN))}
            body = self._memo.get(("host", host.key), (host, *offered.values()), partial(hosts.merge, host, offered))
            bodies.append(body or b"")
        backends.update((backend, None) for part in chosen.values() for backend in part.backends)
        table = self._memo.get(("table", name), tuple(bodies), partial(hosts.table, name, bodies))
        if table is not None:
            self.trials.offer(name, table.version, chosen)
        return table

    def _join(
        self,
        member: Member,
        meshed: tuple[MeshPort, ...],
        traces: Collectors,
        found: dict[str, dict[str, Resource]],
    ) -> None:
        """Add the extra resources that the mesh needs."""
        here = member.bridge, member.authority
        outbound = self._memo.get(
            (mesh.OUT, here, meshed, traces), (), lambda: resource(mesh.outbound(member, meshed, traces))
        )
        inbound = self._memo.get((mesh.IN, here), (), lambda: resource(mesh.inbound(member)))
        found[LISTENERS] |= _made([(mesh.OUT, outbound), (mesh.IN, inbound)])
        found[CLUSTERS] |= _made([(mesh.IN, self._memo.get("passing on", (), lambda: resource(mesh.passing_on())))])
        for name, pair in mesh.identities(member):
            made = self._memo.get(
                ("identity", name, pair),
                (),
                lambda name=name, pair=pair: resource(secrets.certificate(name, pair)),  # type: ignore[misc]
            )
            found[SECRETS] |= _made([(name, made)])

    def _passwords(self) -> Resource | None:
        return self._memo.get("passwords", (), lambda: resource(clusters.passwords(self._folder / basicauth.SOCKET)))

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
                made = clusters.cluster(clusters.plain_of(backend), service)
                return resource(
                    mesh.join(made, service, member, local) if member is not None and service is not None else made
                )

            yield name, self._memo.get(("cluster", name, local), (service, authority), make)

    def _local_endpoints(self, backend: Backend, member: Member, inputs: Inputs) -> tuple[str, ...]:
        pieces = tuple(inputs.slices(backend.service))
        key = "local endpoints", backend.service, member.pod_cidr
        return self._memo.get(key, pieces, partial(mesh.local_endpoints, pieces, member)) or ()

    def _endpoints(self, backends: Iterable[Backend], inputs: Inputs) -> Iterator[tuple[str, Resource | None]]:
        member = inputs.member
        for name, one in {clusters.endpoints_name(one): one for one in backends}.items():
            service, pieces = inputs.services.get(one.service), tuple(inputs.slices(one.service))
            if (target := clusters.external_target(one, service)) is not None:
                yield name, self._external_endpoints(name, inputs.resolve(one, *target), target[1])
                continue
            secured = member.secured if member is not None and one.service in member.modes else NO_RANGES

            def make(
                name: str = name,
                one: Backend = one,
                service: Service | None = service,
                pieces: tuple[EndpointSlice, ...] = pieces,
                secured: Ranges = secured,
            ) -> Resource:
                found = (
                    endpoints.near(service, one.port, pieces, member.node, member.zone)
                    if one.near and member is not None
                    else endpoints.addresses(service, one.port, pieces, one.hostname)
                )
                return resource(clusters.assignment(name, found, secured))

            yield name, self._memo.get(("endpoints", name), (service, secured, *pieces), make)

    def _external_endpoints(self, name: str, addresses: Iterable[str], port: int) -> Resource | None:
        places = [(address, port) for address in addresses]
        return self._memo.get(("external", name, *places), (), lambda: resource(clusters.assignment(name, places)))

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
            self._memo.get("own", (), lambda: resource(secrets.certificate(listeners.OWN_CERTIFICATE, self._own))),
        )
        contexts = {one.tls for one in backends if one.tls is not None}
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
            return resource(secrets.certificate(f"certificate/{key}", secrets.pair_of(secret) or self._own))

        return self._memo.get(("certificate", key), (secret,), make)

    def _authorities(self, tls: BackendTLS, inputs: Inputs) -> Resource | None:
        name = clusters.authorities_name(tls)
        holders = _holders(tls.authorities, inputs)
        return self._memo.get(
            ("authorities", name), holders, lambda: resource(secrets.authorities(name, tls, holders, self._own))
        )

    def _client_authorities(self, validation: ClientValidation, inputs: Inputs) -> Resource | None:
        holders = _holders(validation.authorities, inputs)
        return self._memo.get(
            validation, holders, lambda: resource(secrets.client_authorities(validation, holders, self._own))
        )


def _holders(authorities: Iterable[str], inputs: Inputs) -> tuple[Secret | ConfigMap | None, ...]:
    """The objects with CA certificates, from their names "Kind/namespace/name"."""
    kinds: Mapping[str, Mapping[str, Any]] = {"Secret": inputs.secrets, "ConfigMap": inputs.config_maps}
    return tuple(kinds[kind].get(key) for kind, _, key in (authority.partition("/") for authority in authorities))


def _made(found: Iterable[tuple[str, Resource | None]]) -> dict[str, Resource]:
    """Without what could not be made."""
    return {name: made for name, made in found if made is not None}


def _hosts(inputs: Inputs) -> dict[str, list[ProxyHost]]:
    """The hosts by table."""
    tables: dict[str, list[ProxyHost]] = {}
    for key in inputs.ports.hosts:
        if (host := inputs.hosts.get(key)) is not None:  # else it is on its way
            tables.setdefault(host.namespace, []).append(host)
    return tables


def _tables(ports: Iterable[Port]) -> dict[str, None]:
    return dict.fromkeys(chain.table for port in ports for chain in port.chains if chain.table)
