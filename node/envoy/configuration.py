"""Envoy's whole configuration, rebuilt only where something changed.

An input is never edited: a new one takes its place. So what was made from an object is kept with it,
and made again when the object is replaced. With 1,000 hosts a change costs one host, and one pass over the others to join
them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final, TypeVar

from node.envoy import basicauth, clusters, endpoints, listeners, mesh, routes, secrets
from node.envoy.api import core_pb2, route_pb2
from node.envoy.mesh import Member, MeshPort, Ranges
from node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS, Resource, Snapshot, resource
from node.envoy.tracing import Tracing
from node.envoy.trials import OnRefusal, Trials
from steersman.types import ConfigMap, EndpointSlice, Secret, Service
from steersman.types.proxy import Backend, BackendTLS, Port, ProxyHost, ProxyPorts

log = logging.getLogger(__name__)
T = TypeVar("T")
ACCESS_LOG: Final = "access.log"
NO_RANGES: Final = Ranges()
FORWARDED: Final = {  # headers sent to backends besides X-Forwarded-For and -Proto, as ingress-nginx does
    "X-Real-IP": "%DOWNSTREAM_REMOTE_ADDRESS_WITHOUT_PORT%",
    "X-Forwarded-Host": "%REQ(:AUTHORITY)%",
    "X-Forwarded-Port": "%DOWNSTREAM_LOCAL_PORT%",
}


@dataclass(frozen=True, slots=True)
class Inputs:
    """What the control plane said, by kind and key.

    Attributes:
        slices: the EndpointSlices of a Service, by its key.
        member: this node in the mesh; None: it takes no part.
        traces: the collector that receives request traces.
    """

    ports: ProxyPorts
    hosts: Mapping[str, ProxyHost]
    services: Mapping[str, Service]
    slices: Callable[[str], Iterable[EndpointSlice]]
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    config_maps: Mapping[str, ConfigMap] = field(default_factory=dict)
    member: Member | None = None
    traces: Tracing | None = None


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

    def forget(self) -> None:
        """Drop the entries that were not used since the last call."""
        if len(self._used) != len(self._made):
            self._made = {key: self._made[key] for key in self._used}
        self._used = set()


@dataclass(frozen=True, slots=True)
class _Host:
    """An encoded table with one host, and all that its routes lead to."""

    body: bytes
    backends: tuple[Backend, ...]


class Configuration:
    """Makes snapshots.

    Args:
        own: the certificate for names without one.
        folder: of log and sockets.
        refused: is called with each host that Envoy refuses, and why.
        listen: the address of the listeners.
    """

    def __init__(self, own: secrets.Pair, folder: Path, refused: OnRefusal, listen: str = "0.0.0.0") -> None:
        self.trials: Trials[_Host] = Trials(refused)
        self._own = own
        self._folder = folder
        self._listen = listen
        self._memo = Memo()

    def snapshot(self, inputs: Inputs) -> Snapshot:
        """Everything as it should be now."""
        ports, tables = inputs.ports.ports, self._hosts(inputs)
        meshed = mesh.ports(inputs.member, inputs.services, tables) if inputs.member is not None else ()
        tables |= self._default_tables(meshed, tables, inputs)
        names = dict.fromkeys((*_tables(ports), *(port.table for port in meshed if port.table)))
        hosts = {table: self.trials.choose(table, tables.get(table, {})) for table in names}
        backends = dict.fromkeys(one for table in hosts.values() for host in table.values() for one in host.backends)
        backends |= dict.fromkeys(backend for port in ports for chain in port.chains for backend in chain.backends)
        backends |= dict.fromkeys(port.backend for port in meshed if not port.table)
        backends |= {inputs.traces.collector: None} if inputs.traces is not None else {}
        named = {clusters.cluster_name(one): one for one in backends if one.service or one.address}
        found: dict[str, dict[str, Resource]] = {
            CLUSTERS: _made([(clusters.PASSWORDS, self._passwords()), *self._clusters(named, inputs)]),
            ENDPOINTS: _made(self._endpoints(named.values(), inputs)),
            SECRETS: _made(self._secrets(ports, named.values(), inputs)),
            LISTENERS: _made(
                (f"{port.protocol.lower()}-{port.number}", self._listener(port, inputs.traces)) for port in ports
            ),
            ROUTES: _made((table, self._table(table, hosts[table])) for table in names),
        }
        if inputs.member is not None:
            self._join(inputs.member, meshed, inputs.traces, found)
        self._memo.forget()
        return found

    def _hosts(self, inputs: Inputs) -> dict[str, dict[str, _Host]]:
        """By table and key."""
        tables: dict[str, dict[str, _Host]] = {}
        for key in inputs.ports.hosts:
            host = inputs.hosts.get(key)
            if host is not None:  # else it is on its way
                made = self._memo.get(("host", key), (host,), lambda host=host: _host(host))  # type: ignore[misc]
                if made is not None:
                    tables.setdefault(host.namespace, {})[key] = made
        return tables

    def _default_tables(
        self, meshed: Iterable[MeshPort], tables: Mapping[str, Any], inputs: Inputs
    ) -> dict[str, dict[str, _Host]]:
        """The default routes of mesh ports that have no routes attached."""
        found = {}
        for port in meshed:
            if port.table and port.table not in tables:
                service = inputs.services[port.service]
                made = self._memo.get(
                    ("usual", port.table),
                    (service,),
                    lambda port=port, service=service: _host(mesh.default_routes(port, service)),  # type: ignore[misc]
                )
                found[port.table] = {f"{port.table}/*": made} if made is not None else {}
        return found

    def _join(
        self,
        member: Member,
        meshed: tuple[MeshPort, ...],
        traces: Tracing | None,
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

            def make(
                backend: Backend = backend, service: Service | None = service, member: Member | None = member
            ) -> Resource:
                made = clusters.cluster(clusters.plain_of(backend), service)
                return resource(
                    mesh.join(made, service, member) if member is not None and service is not None else made
                )

            yield name, self._memo.get(("cluster", name), (service, authority), make)

    def _endpoints(self, backends: Iterable[Backend], inputs: Inputs) -> Iterator[tuple[str, Resource | None]]:
        member = inputs.member
        for name, one in {clusters.endpoints_name(one): one for one in backends if one.service}.items():
            service, pieces = inputs.services.get(one.service), tuple(inputs.slices(one.service))
            if service is not None and service.spec.type == "ExternalName":
                continue  # Envoy asks DNS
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
                    else endpoints.addresses(service, one.port, pieces)
                )
                return resource(clusters.assignment(name, found, secured))

            yield name, self._memo.get(("endpoints", name), (service, secured, *pieces), make)

    def _listener(self, port: Port, traces: Tracing | None) -> Resource | None:
        return self._memo.get(
            ("listener", port, traces),
            (),
            lambda: resource(listeners.listener(port, self._folder / ACCESS_LOG, self._listen, traces)),
        )

    def _table(self, name: str, hosts: Mapping[str, _Host]) -> Resource | None:
        members = tuple(hosts.values())
        made = self._memo.get(("table", name), members, lambda: _joined(name, members))
        if made is not None:
            self.trials.offer(name, made.version, hosts)
        return made

    # --- certificates ---

    def _secrets(
        self, ports: Iterable[Port], backends: Iterable[Backend], inputs: Inputs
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

    def _certificate(self, key: str, secret: Secret | None) -> Resource | None:
        def make() -> Resource:
            return resource(secrets.certificate(f"certificate/{key}", secrets.pair_of(secret) or self._own))

        return self._memo.get(("certificate", key), (secret,), make)

    def _authorities(self, tls: BackendTLS, inputs: Inputs) -> Resource | None:
        name = clusters.authorities_name(tls)
        kinds: Mapping[str, Mapping[str, Any]] = {"Secret": inputs.secrets, "ConfigMap": inputs.config_maps}
        holders: list[Secret | ConfigMap | None] = []
        for authority in tls.authorities:
            kind, _, key = authority.partition("/")
            holders.append(kinds[kind].get(key))

        def make() -> Resource:
            return resource(secrets.authorities(name, tls, holders, self._own))

        return self._memo.get(("authorities", name), tuple(holders), make)


def _made(found: Iterable[tuple[str, Resource | None]]) -> dict[str, Resource]:
    """Without what could not be made."""
    return {name: made for name, made in found if made is not None}


def _tables(ports: Iterable[Port]) -> dict[str, None]:
    return dict.fromkeys(chain.table for port in ports for chain in port.chains if chain.table)


def _host(host: ProxyHost) -> _Host:
    backends = dict.fromkeys(backend for route in host.routes for backend in routes.backends_of(route))
    alone = route_pb2.RouteConfiguration(virtual_hosts=[routes.virtual_host(host)])
    return _Host(alone.SerializeToString(deterministic=True), tuple(backends))


def _joined(name: str, hosts: Iterable[_Host]) -> Resource:
    option = core_pb2.HeaderValueOption
    made = route_pb2.RouteConfiguration(name=name, ignore_port_in_host_matching=True)
    for key, value in FORWARDED.items() if not name.startswith("mesh-") else ():
        header = core_pb2.HeaderValue(key=key, value=value)
        made.request_headers_to_add.append(option(header=header, append_action=option.OVERWRITE_IF_EXISTS_OR_ADD))
    return resource(made, b"".join(host.body for host in hosts))
