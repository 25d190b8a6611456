"""Computes DNS answers from Services and EndpointSlices, following the Kubernetes DNS specification (1.1.0).

    SERVICE.NAMESPACE.svc.DOMAIN              A: the ClusterIP; headless: every ready endpoint; ExternalName: CNAME
    HOSTNAME.SERVICE.NAMESPACE.svc.DOMAIN     A: one endpoint, by its hostname (or 10-244-1-5)
    ALIAS.NAMESPACE.svc.DOMAIN                A: the addresses of all Services that have this alias, else of those that
                                              share it with one of the namespace's DNS groups
    tasks.SERVICE.NAMESPACE.svc.DOMAIN        A: every container of a Compose service, as in Swarm
    _PORT._PROTOCOL.SERVICE.NAMESPACE.svc…    like the Service's name, limited to addresses with that port
    10-244-1-5.NAMESPACE.pod.DOMAIN           A: the address in the name
    …in-addr.arpa, …ip6.arpa                  PTR: the Service of a ClusterIP, the hostname of an endpoint
    dns-version.DOMAIN                        TXT: the specification's version
    ns.dns.DOMAIN                             A: this server

IPv6 addresses are AAAA records, and are written as fd00-10-244--5 in names.
Each name of a Service also has SRV records for its ports. Cases that the specification omits follow CoreDNS.

The names of a Compose service resolve to its virtual address, if it has one. Its own pods get pod addresses instead,
their own first, so that a program can bind to its name and find its replicas.

A name that does not exist gets NXDOMAIN. A name that exists without records of the requested type gets an empty
NOERROR. Both answers carry the zone's SOA, so that resolvers cache them. The difference matters, because a resolver
with search domains stops at the first name that exists. Names outside the zone are not answered here
(`Answer.outside`).

Names are compared in lower case, without the final dot.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace

from steersman_common.network.ipfamilies import IPV4, canonical, family_of
from steersman_net.dns.entries import Client, Entry, Subset

A, NS, CNAME, SOA, PTR, TXT, AAAA, SRV, ANY = 1, 2, 5, 6, 12, 16, 28, 33, 255
NOERROR, FORMERR, SERVFAIL, NXDOMAIN, NOTIMP, REFUSED = 0, 1, 2, 3, 4, 5

# Services change within seconds, and the server is on the same host: caching longer only serves stale answers.
TTL_S = 5
SPECIFICATION = "1.1.0"
VERSION_TTL_S = 28_800
SRV_WEIGHT_TOTAL = 100
TASKS = "tasks"


@dataclass(frozen=True, slots=True)
class Record:
    """One record; `data` is an address, a name or a string, and for SRV (priority, weight, port, name)."""

    name: str
    type: int
    data: str | tuple[int, int, int, str]
    ttl: int = TTL_S


@dataclass(frozen=True, slots=True)
class Answer:
    """The result of a lookup. `outside`: the name is not in the zone. `ordered`: the records must not be rotated."""

    rcode: int = NOERROR
    records: tuple[Record, ...] = ()
    additional: tuple[Record, ...] = ()
    outside: bool = False
    ordered: bool = False

    @property
    def negative(self) -> bool:
        """Whether this is a negative answer, which carries the zone's SOA."""
        return not self.records and self.rcode in (NOERROR, NXDOMAIN)


OUTSIDE = Answer(REFUSED, outside=True)
NO_SUCH_NAME = Answer(NXDOMAIN)
NO_SUCH_RECORD = Answer(NOERROR)


@dataclass(frozen=True, slots=True)
class _Target:
    """An address and port that a Service name resolves to. Port 0 means that no port is declared."""

    name: str
    address: str
    port: int


class Zone:
    """The names of one cluster, kept up to date Service by Service.

    Attributes:
        domain: the cluster domain, such as "cluster.local".
        namespaces: the cluster's namespaces. Their DNS names exist even without a Service.
        clients: this node's Compose pods, by address.
        serial: increases with every change, which invalidates cached answers.
    """

    def __init__(self, domain: str, service_cidr: str, cluster_cidrs: Iterable[str], server: str = "") -> None:
        self.domain = domain.lower().strip(".")
        self._server = server  # the address that this zone's server answers on
        self.serial = 1
        self._suffix = "." + self.domain
        self._reverse = [ipaddress.ip_network(cidr) for cidr in (service_cidr, *cluster_cidrs)]
        self._entries: dict[str, Entry] = {}
        self._count: dict[str, int] = {}  # the number of Services in each namespace
        self._names: dict[str, dict[str, None]] = {}  # names by address, for PTR, oldest first
        self._aliases: dict[str, set[str]] = {}  # keys of Services by "alias.namespace" or "group/alias"
        self._namespaces: frozenset[str] = frozenset()
        self._groups: Mapping[str, tuple[str, ...]] = {}
        self._virtual: dict[str, set[str]] = {}  # keys of virtual addresses' Services, by the headless one's key
        self.clients: Mapping[str, Client] = {}

    def set_clients(self, clients: Mapping[str, Client]) -> None:
        if clients != self.clients:
            self.clients = clients
            self.serial += 1

    def set_groups(self, groups: Mapping[str, tuple[str, ...]]) -> None:
        """Set the DNS groups of each namespace."""
        if groups != self._groups:
            self._groups = groups
            self.serial += 1

    @property
    def namespaces(self) -> Collection[str]:
        return self._namespaces

    @namespaces.setter
    def namespaces(self, names: Collection[str]) -> None:
        namespaces = frozenset(names)
        if namespaces != self._namespaces:
            self._namespaces = namespaces
            self.serial += 1

    @property
    def services(self) -> Collection[str]:
        """The keys of all Services."""
        return self._entries.keys()

    def update(self, key: str, entry: Entry | None) -> None:
        """Add or update a Service ("namespace/name"); None removes it."""
        old = self._entries.pop(key, None)
        if old:
            self._count[old.namespace] -= 1
            if not self._count[old.namespace]:
                del self._count[old.namespace]
            _unindex(self._aliases, _alias_keys(old), key)
            _unindex(self._virtual, _headless_keys(old), key)
            for address, name in self._pointers(old):
                names = self._names.get(address, {})
                names.pop(name, None)
                if not names:
                    self._names.pop(address, None)
        if entry:
            self._entries[key] = entry
            for name in _alias_keys(entry):
                self._aliases.setdefault(name, set()).add(key)
            for name in _headless_keys(entry):
                self._virtual.setdefault(name, set()).add(key)
            self._count[entry.namespace] = self._count.get(entry.namespace, 0) + 1
            for address, name in self._pointers(entry):
                self._names.setdefault(address, {})[name] = None
        self.serial += 1

    def _pointers(self, entry: Entry) -> Iterator[tuple[str, str]]:
        """Yield the address and name for each PTR record of a Service."""
        if entry.address_of:  # the headless Service names the pods
            name = f"{entry.address_of[0]}.{entry.namespace}.svc.{self.domain}"
            yield from ((address, name) for address in entry.addresses)
            return
        base = self._name_of(entry)
        yield from ((address, base) for address in entry.addresses)
        for subset in (*entry.subsets, *entry.silent):
            yield from ((address, f"{label}.{base}") for label, address in subset.hosts)

    def _name_of(self, entry: Entry) -> str:
        return f"{entry.name}.{entry.namespace}.svc.{self.domain}"

    def soa(self) -> Record:
        """Return the zone's SOA; its data is "MNAME RNAME SERIAL REFRESH RETRY EXPIRE MINIMUM"."""
        data = f"ns.dns.{self.domain} hostmaster.{self.domain} {self.serial & 0xFFFFFFFF} 7200 1800 86400 {TTL_S}"
        return Record(self.domain, SOA, data)

    def answer(self, name: str, kind: int, client: Client | None = None) -> Answer:
        """Answer a question; `name` in lower case, without the final dot."""
        if name.endswith((".in-addr.arpa", ".ip6.arpa")):
            return self._pointer(name, kind)
        if name == self.domain:
            return self._apex(name, kind)
        if not name.endswith(self._suffix):
            return OUTSIDE
        labels = name.removesuffix(self._suffix).split(".")
        if labels[-1] == "svc":
            return self._below_svc(name, kind, labels[:-1], client)
        if labels[-1] == "pod":
            return self._pod(name, kind, labels[:-1])
        if labels == ["dns-version"]:
            return _only(Record(name, TXT, SPECIFICATION, VERSION_TTL_S), kind)
        if labels == ["ns", "dns"] and self._server:
            return _only(_address_record(name, self._server), kind)
        if labels == ["dns"]:
            return NO_SUCH_RECORD
        return NO_SUCH_NAME

    def project_answer(self, name: str, kind: int, client: Client) -> Answer | None:
        """Answer a short name that a Compose pod knows before any outside name, or return None.

        These are its namespace's names, and SERVICE.PROJECT of the projects that share a network with it.
        """
        labels = name.split(".")
        answer = self._below_svc(name, kind, [*labels, client.namespace], client)
        if answer.rcode == NXDOMAIN and len(labels) > 1 and self._are_neighbours(client.namespace, labels[-1]):
            answer = self._below_svc(name, kind, labels, client)
        return None if answer.rcode == NXDOMAIN else answer

    def fallback_answer(self, name: str, kind: int, client: Client) -> Answer | None:
        """Answer SERVICE.NAMESPACE or SERVICE.NAMESPACE.svc after the name as written has failed, or return None.

        With `ndots:1`, musl tries no search domain for such a name.
        """
        labels = name.removesuffix(".svc").split(".")
        if len(labels) < 2:
            return None
        answer = self._below_svc(name, kind, labels, client)
        return None if answer.rcode == NXDOMAIN else answer

    def _are_neighbours(self, namespace: str, other: str) -> bool:
        return namespace == other or not set(self._groups.get(namespace, ())).isdisjoint(self._groups.get(other, ()))

    def _below_svc(self, name: str, kind: int, labels: list[str], client: Client | None) -> Answer:
        """Answer for a Service, an alias or the tasks of either. `labels` are the labels before "svc"."""
        answer = self._service(name, kind, labels, client)
        if answer.rcode == NXDOMAIN:
            answer = self._of_entries(name, kind, self._aliased(".".join(labels)), client)
        if answer.rcode == NXDOMAIN and len(labels) > 2 and labels[0] == TASKS:
            answer = self._tasks(name, kind, ".".join(labels[1:]))
        return answer

    def _apex(self, name: str, kind: int) -> Answer:
        if kind == NS:
            server = f"ns.dns.{self.domain}"
            address = (_address_record(server, self._server),) if self._server else ()
            return Answer(records=(Record(name, NS, server),), additional=address)
        return _only(self.soa(), kind)

    def _exists(self, namespace: str) -> bool:
        return self._count.get(namespace, 0) > 0 or namespace in self._namespaces

    def _service(self, name: str, kind: int, labels: list[str], client: Client | None) -> Answer:
        if not labels:
            return NO_SUCH_RECORD
        namespace = labels[-1]
        if len(labels) == 1:
            return NO_SUCH_RECORD if self._exists(namespace) else NO_SUCH_NAME
        entry = self._entries.get(f"{namespace}/{labels[-2]}")
        if entry is None:
            return NO_SUCH_NAME
        prefix_labels = labels[:-2]
        if entry.external_name is not None:
            return NO_SUCH_NAME if prefix_labels else _external(name, kind, entry.external_name)
        if len(prefix_labels) == 1 and prefix_labels[0].startswith(
            "_"
        ):  # "_http" or "_tcp" alone: a parent of names that exist
            known = {word for port, protocol, _ in _ports(entry) for word in (f"_{port}", f"_{protocol}")}
            return NO_SUCH_RECORD if prefix_labels[0] in known else NO_SUCH_NAME
        if prefix_labels:
            return _answer(name, kind, self._targets(entry, prefix_labels))
        return self._of_entries(name, kind, [f"{namespace}/{entry.name}"], client)

    def _targets(self, entry: Entry, prefix_labels: list[str]) -> list[_Target]:
        base = self._name_of(entry)
        ready = list(_targets(entry, entry.subsets, base, prefix_labels))
        return ready or list(_targets(entry, entry.silent, base, prefix_labels))

    def _of_entries(self, name: str, kind: int, keys: Iterable[str], client: Client | None) -> Answer:
        """Answer for a name that these Services have."""
        own: list[_Target] = []
        targets: list[_Target] = []
        idle: list[_Target] = []  # virtual addresses without pods, which a shared alias leaves out
        for key in sorted(keys):
            entry = self._entries[key]
            pods = self._targets(entry, [])
            if not entry.headless:
                targets += pods
            elif client and client.compose_service and client.compose_service == entry.compose_service:
                # A pod is listed only after it has started, which is too late for binding.
                own = [_Target(name, client.address, 0)]
                targets += pods
            elif (addresses := self._virtual_addresses(key)) and not (kind == SRV and pods):
                (targets if pods else idle).extend(_Target(name, address, 0) for address in addresses)
            else:
                targets += pods
        if own and kind != SRV:
            return replace(_answer(name, kind, own + targets), ordered=True)
        return _answer(name, kind, targets or own or idle)

    def _virtual_addresses(self, key: str) -> tuple[str, ...]:
        """Return a headless Service's virtual address. While a name moves to another service, two Services claim it."""
        for other in sorted(self._virtual.get(key, ())):
            if self._entries[other].compose_service == self._entries[key].compose_service:
                return self._entries[other].addresses
        return ()

    def _tasks(self, name: str, kind: int, service: str) -> Answer:
        """Answer with the containers behind "name.namespace"."""
        alias, _, namespace = service.rpartition(".")
        keys = [f"{namespace}/{alias}"] if f"{namespace}/{alias}" in self._entries else sorted(self._aliased(service))
        targets: list[_Target] = []
        for key in keys:
            if self._entries[key].headless and self._entries[key].compose_service:
                targets += self._targets(self._entries[key], [])
        return _answer(name, kind, targets)

    def _aliased(self, name: str) -> Collection[str]:
        """Return the keys of the Services that "alias.namespace" stands for."""
        alias, _, namespace = name.rpartition(".")
        if name in self._aliases or f"{namespace}/{alias}" in self._entries:
            return self._aliases.get(name, ())
        return {
            key
            for group in self._groups.get(namespace, ())
            for key in self._aliases.get(f"{group}/{alias}", ())
            if group in self._groups.get(self._entries[key].namespace, ())
        }

    def _pod(self, name: str, kind: int, labels: list[str]) -> Answer:
        if not labels:
            return NO_SUCH_RECORD
        if not self._exists(labels[-1]):
            return NO_SUCH_NAME
        if len(labels) == 1:
            return NO_SUCH_RECORD
        address = canonical(labels[0].replace("-", ".")) or canonical(labels[0].replace("-", ":"))
        return _addresses(name, kind, [address]) if address and len(labels) == 2 else NO_SUCH_NAME

    def _pointer(self, name: str, kind: int) -> Answer:
        """Answer a reverse lookup."""
        _, zone, *parts = reversed(name.split("."))
        try:
            address = ipaddress.ip_address(bytes.fromhex("".join(parts)) if zone == "ip6" else ".".join(parts))
        except ValueError:
            return OUTSIDE
        if address.reverse_pointer != name or not any(address in network for network in self._reverse):
            return OUTSIDE
        names = self._names.get(str(address))
        if not names:
            return NO_SUCH_NAME
        if kind not in (PTR, ANY):
            return NO_SUCH_RECORD
        return Answer(records=tuple(Record(name, PTR, target) for target in names))


def _alias_keys(entry: Entry) -> set[str]:
    return {alias if "/" in alias else f"{alias}.{entry.namespace}" for alias in entry.aliases}


def _headless_keys(entry: Entry) -> set[str]:
    return {f"{entry.namespace}/{name}" for name in entry.address_of}


def _unindex(index: dict[str, set[str]], names: Iterable[str], key: str) -> None:
    for name in names:
        index[name].discard(key)
        if not index[name]:
            del index[name]


def _only(record: Record, kind: int) -> Answer:
    return Answer(records=(record,)) if kind in (record.type, ANY) else NO_SUCH_RECORD


def _addresses(name: str, kind: int, addresses: Iterable[str]) -> Answer:
    records = (_address_record(name, address) for address in addresses)
    return Answer(records=tuple(record for record in records if kind in (record.type, ANY)))


def _address_record(name: str, address: str) -> Record:
    return Record(name, A if family_of(address) is IPV4 else AAAA, address)


def _external(name: str, kind: int, target: str) -> Answer:
    """Return a CNAME, which the server follows."""
    target = target.lower().strip(".")
    if not target or canonical(target):
        return NO_SUCH_NAME
    return Answer(records=(Record(name, CNAME, target),)) if kind in (A, AAAA, CNAME, ANY) else NO_SUCH_RECORD


def _ports(entry: Entry) -> Iterable[tuple[str, str, int]]:
    return [port for subset in entry.subsets for port in subset.ports] if entry.headless else entry.ports


def _targets(entry: Entry, subsets: Iterable[Subset], base: str, prefix_labels: list[str]) -> Iterator[_Target]:
    """Yield the targets of a Service name. `prefix_labels` is empty, a hostname, or a port and a protocol."""
    requested_port = tuple(label.removeprefix("_") for label in prefix_labels) if len(prefix_labels) == 2 else None
    if len(prefix_labels) > 2 or (
        requested_port is not None and not all(label.startswith("_") and label[1:] for label in prefix_labels)
    ):
        return
    if entry.headless or len(prefix_labels) == 1:
        for subset in subsets:
            numbers = [number for *port_key, number in subset.ports if requested_port in (None, tuple(port_key))]
            if not subset.ports and requested_port is None:
                numbers = [0]
            for label, address in subset.hosts:
                if len(prefix_labels) != 1 or label == prefix_labels[0]:
                    yield from (_Target(f"{label}.{base}", address, number) for number in numbers)
        return
    for *port_key, number in _ports(entry):
        if requested_port in (None, tuple(port_key)):
            yield from (_Target(base, address, number) for address in entry.addresses)


def _answer(name: str, kind: int, targets: list[_Target]) -> Answer:
    if not targets:
        return NO_SUCH_NAME
    if kind != SRV:
        return _addresses(name, kind, dict.fromkeys(target.address for target in targets))
    weight = max(1, SRV_WEIGHT_TOTAL // len(targets))
    services = dict.fromkeys((0, weight, target.port, target.name) for target in targets if target.port)
    hosts = dict.fromkeys((target.name, target.address) for target in targets if target.port)
    return Answer(
        records=tuple(Record(name, SRV, service) for service in services),
        additional=tuple(_address_record(host, address) for host, address in hosts),
    )
