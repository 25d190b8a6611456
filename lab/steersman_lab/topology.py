"""The names, addresses and paths of a lab. Pure data, derived from a few numbers.

A lab is a set of hosts on one machine. Each host is a network namespace with its own process tree, mounts, hostname and
cgroup. All hosts share one Ethernet segment: a bridge in a separate namespace, called the switch.

    172.29.0.1   the switch: the balancer's source address, and an online lab's router and nameserver
    172.29.0.2   a registry, only in the installer's tests
    172.29.0.3   the monitoring host with Prometheus (optional)
    172.29.0.4   the shared storage host (optional)
    172.29.0.11  control-1, control-2, …
    172.29.0.101 node-1, node-2, …

With IPv6, 172.29.0.101 has the counterpart fd00:172:29::101, and so on.

Hosts can be added and removed while the lab runs (`with_another`, `without`). A removed host's number is reused only
after all other numbers have been used.

The machine's own namespace has no route to the lab: the balancer listens on 127.0.0.1 and dials from inside the switch.
An online lab reaches the outside through `steersman_lab.uplink`. An offline lab has no route out.

Each lab publishes Services on its own range of loopback addresses. With the default gRPC port, node ports are at
127.1.0.1 and load balancers use the rest of 127.1.0.x.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, field, replace
from ipaddress import IPv4Network, IPv6Network
from itertools import pairwise
from pathlib import Path
from typing import Any

from steersman_common.network.ipfamilies import MODES, host_port

STATE_ROOT = Path("/var/lib/steersman/lab")
SEGMENT = IPv4Network("172.29.0.0/24")
SEGMENT_IPV6 = IPv6Network("fd00:172:29::/64")
UPLINK_NETWORK = IPv4Network("172.29.1.0/24")  # between the switch and slirp4netns
LAB_REGISTRY = "registry.lab"  # the registry name of the example images, which the cluster's own registry serves
MACHINE_NAME = "host.steersman.internal"
MACHINE_ADDRESS = str(UPLINK_NETWORK[2])  # slirp4netns connects this address to the machine's 127.0.0.1
SWITCH_ADDRESS = str(SEGMENT[1])
REGISTRY_ADDRESS = str(SEGMENT[2])
MONITORING_ADDRESS = str(SEGMENT[3])
STORAGE_ADDRESS = str(SEGMENT[4])
FIRST_CONTROL, FIRST_NODE = 11, 101  # last octet of control-1 and node-1
MAX_CONTROL, MAX_NODES = 9, 100
MAX_PORT = 65535
LOCALHOST = "127.0.0.1"
GRPC_PORT, RAFT_PORT, REST_PORT, REGISTRY_PORT, PROMETHEUS_PORT = 7443, 7444, 6443, 5000, 9090
PROFILES = ("default", "hardened")
STORES = ("embedded", "etcd")
NAME = re.compile(r"[a-z]([-a-z0-9]{0,38}[a-z0-9])?")  # as cloud providers name clusters; host names are made of it


class LabError(Exception):
    """The lab cannot do what was asked; the message says why and what to do."""


def check_name(name: str) -> None:
    """Raise LabError if a cluster name is invalid."""
    if not NAME.fullmatch(name):
        raise LabError(
            f"invalid cluster name {name!r}: use 1 to 40 lower-case letters, digits and hyphens, beginning with a "
            "letter and not ending with a hyphen"
        )


@dataclass(frozen=True, slots=True)
class Host:
    """One host: role is control, node, registry, monitoring or storage."""

    name: str
    role: str
    address: str

    def at(self, port: int) -> str:
        """Return HOST:PORT for one of this host's ports."""
        return host_port(self.address, port)


@dataclass(frozen=True, slots=True)
class Topology:
    """The settings of one lab. `grpc_port`, `rest_port` and `prometheus_port` are published on 127.0.0.1."""

    name: str = "lab"
    control: int = 3
    nodes: int = 3
    grpc_port: int = GRPC_PORT
    rest_port: int = REST_PORT
    control_flags: tuple[str, ...] = field(default=())
    node_flags: tuple[str, ...] = field(default=())
    store: str = "embedded"  # where the control plane keeps its state: embedded, or etcd on the control hosts
    added: tuple[str, ...] = ()  # hosts added after the lab was created
    removed: tuple[str, ...] = ()  # hosts that were removed
    prometheus_port: int = 0  # 0: nothing is monitored
    shared_storage: bool = False
    offline: bool = True  # the default applies to a lab.json that predates online labs
    images: bool = True  # whether the cluster's registry gets the images of the examples
    profile: str = PROFILES[0]  # the members' --profile
    encrypt_pod_traffic: bool = False
    ip_family: str = MODES[0]
    disable: tuple[str, ...] = ()  # the members' --disable

    def __post_init__(self) -> None:
        check_name(self.name)
        if not 1 <= self.control <= MAX_CONTROL or self.control % 2 == 0:
            raise LabError(f"--control {self.control}: use an odd number from 1 to {MAX_CONTROL}")
        if self.store not in STORES:
            raise LabError(f"--store {self.store}: use {' or '.join(STORES)}")
        if not 0 <= self.nodes <= MAX_NODES:
            raise LabError(f"--nodes {self.nodes}: use a number from 0 to {MAX_NODES}")
        if self.ip_family == "ipv6" and not self.offline:
            raise LabError("--ip-family ipv6 requires --offline, because a lab's uplink has only IPv4")
        if self.ip_family == "ipv6" and (self.prometheus_port or self.shared_storage):
            raise LabError("--monitoring and --shared-storage need IPv4: use --ip-family dual")
        flags = {"--grpc-port": self.grpc_port, "--rest-port": self.rest_port}
        if self.prometheus_port:
            flags["--prometheus-port"] = self.prometheus_port
        taken: dict[int, str] = {}
        for flag, port in flags.items():
            if not 1 <= port <= MAX_PORT:
                raise LabError(f"{flag} {port}: use a number from 1 to {MAX_PORT}")
            if port in taken:
                raise LabError(f"{taken[port]} and {flag} are both {port}: use different ports")
            taken[port] = flag

    @property
    def directory(self) -> Path:
        return STATE_ROOT / self.name

    @property
    def kubeconfig(self) -> Path:
        """The path of the administrator's kubeconfig."""
        return self.directory / "kubeconfig"

    @property
    def routes_file(self) -> Path:
        """The file with the balancer's listen addresses and backends."""
        return self.directory / "balancer.json"

    @property
    def login_socket(self) -> Path:
        """The Unix socket on which nodes ask for the user's registry logins."""
        return self.directory / "uplink" / "logins"

    @property
    def helpers(self) -> tuple[str, ...]:
        """The lab's processes that run on no host. Each has a cgroup and a log of this name."""
        return ("balancer", "services") if self.offline else ("balancer", "services", "uplink")

    @property
    def _loopback(self) -> IPv4Network:
        """The lab's own range of loopback addresses. Two labs never have the same port, and so never the same range."""
        high, low = divmod((self.grpc_port - GRPC_PORT) % (MAX_PORT + 1), 256)
        return IPv4Network(f"127.{(high + 1) % 256}.{low}.0/24")

    @property
    def node_port_address(self) -> str:
        """The address at which this machine reaches the node ports of Services."""
        return str(self._loopback[1])

    @property
    def balancer_addresses(self) -> str:
        """The pool for `--load-balancer-addresses`. Localhost is assigned only on request."""
        return f"{self._loopback[2]}-{self._loopback[254]},{LOCALHOST}"

    @property
    def balancer_pool(self) -> str:
        """The pool that the members use: `balancer_addresses`, unless the user has passed another."""
        return self.control_flag("--load-balancer-addresses", self.balancer_addresses)

    def control_flag(self, flag: str, default: str) -> str:
        """Return the last value that the user has given a flag of the members."""
        return dict(pairwise(part for word in self.control_flags for part in word.split("=", 1))).get(flag, default)

    @property
    def routed_loopback(self) -> str:
        """The loopback range that pods route to their node, or "" if that would take away their localhost."""
        return "" if self.node_port_address == LOCALHOST else str(self._loopback)

    def is_balancer(self, address: str) -> bool:
        """Whether a load balancer's address is one of `balancer_addresses`."""
        return (
            address == LOCALHOST or address.rpartition(".")[0] == self.node_port_address.rpartition(".")[0] != address
        )

    @property
    def switch(self) -> str:
        """The switch's network namespace."""
        return f"st-{self.name}-sw"

    @property
    def cgroup(self) -> str:
        return f"steersman/{self.name}"

    def namespace(self, host: Host) -> str:
        return f"st-{self.name}-{host.name}"

    @property
    def registry(self) -> Host:
        return Host("registry", "registry", self.addresses(REGISTRY_ADDRESS)[0])

    @property
    def monitoring(self) -> Host | None:
        """The monitoring host, if the lab has one."""
        return Host("monitoring", "monitoring", MONITORING_ADDRESS) if self.prometheus_port else None

    @property
    def storage(self) -> Host | None:
        """The host with the disk that nodes share, where the lab has one."""
        return Host("storage", "storage", STORAGE_ADDRESS) if self.shared_storage else None

    @property
    def founders(self) -> tuple[Host, ...]:
        """The control hosts that the lab was created with."""
        return tuple(self._host("control", number) for number in range(1, self.control + 1))

    @property
    def controls(self) -> tuple[Host, ...]:
        return tuple(self._host("control", number) for number in self._numbers("control", self.control))

    @property
    def workers(self) -> tuple[Host, ...]:
        return tuple(self._host("node", number) for number in self._numbers("node", self.nodes))

    def addresses(self, address: str) -> tuple[str, ...]:
        """Return a host's address of each of the lab's families, given its IPv4 or its only address."""
        if self.ip_family == "ipv4" or ":" in address:
            return (address,)
        ipv6 = f"{SEGMENT_IPV6.network_address}{address.rpartition('.')[2]}"
        return (ipv6,) if self.ip_family == "ipv6" else (address, ipv6)

    def _host(self, role: str, number: int) -> Host:
        first = FIRST_CONTROL if role == "control" else FIRST_NODE
        return Host(f"{role}-{number}", role, self.addresses(str(SEGMENT[first + number - 1]))[0])

    def _numbers(self, role: str, initial_count: int) -> list[int]:
        added = {_number(name) for name in self.added if _role(name) == role}
        removed = {_number(name) for name in self.removed if _role(name) == role}
        return sorted({*range(1, initial_count + 1), *added} - removed)

    def with_another(self, role: str) -> tuple[Topology, Host]:
        """The lab with one more control or node host, and that host. Raises LabError at the limit of hosts."""
        initial_count, limit = (self.control, MAX_CONTROL) if role == "control" else (self.nodes, MAX_NODES)
        used = {*range(1, initial_count + 1), *(_number(name) for name in self.added if _role(name) == role)}
        current = set(self._numbers(role, initial_count))
        never_used = [number for number in range(1, limit + 1) if number not in used]
        free = [number for number in range(1, limit + 1) if number not in current]
        if not free:
            raise LabError(f"the lab {self.name!r} already has the maximum of {limit} {role} hosts")
        host = self._host(role, (never_used or free)[0])
        removed = tuple(name for name in self.removed if name != host.name)
        return replace(self, added=(*dict.fromkeys((*self.added, host.name)),), removed=removed), host

    def without(self, name: str) -> Topology:
        """The lab without one of its hosts. Raises LabError."""
        host = self.host(name)
        if host.role == "monitoring":
            raise LabError("the monitoring host cannot be removed: `steer lab kill monitoring` powers it off")
        if host.role == "storage":
            raise LabError("the storage host cannot be removed: it holds the data of the shared volumes")
        if host.role == "control" and len(self.controls) == 1:
            raise LabError(f"{name} is the only control host: run `steer lab add-host --control` first")
        if self.store == "etcd" and host in self.founders:
            raise LabError(f"{name} cannot be removed: it runs a member of the lab's etcd cluster")
        return replace(self, removed=(*self.removed, name))

    @property
    def hosts(self) -> tuple[Host, ...]:
        optional = tuple(host for host in (self.monitoring, self.storage) if host is not None)
        return (*optional, *self.controls, *self.workers)

    def host(self, name: str) -> Host:
        """The host of that name. Raises LabError."""
        for host in self.hosts:
            if host.name == name:
                return host
        raise LabError(
            f"the lab {self.name!r} has no host {name!r}; its hosts are: {', '.join(h.name for h in self.hosts)}"
        )

    @property
    def monitors(self) -> str:
        """The addresses that may query Prometheus: the balancer, for the machine's users, and every possible control
        host.
        """
        return f"{SWITCH_ADDRESS}, {SEGMENT[FIRST_CONTROL]}-{SEGMENT[FIRST_CONTROL + MAX_CONTROL - 1]}"

    def peer_address(self, name: str) -> str:
        """The address of a host, or of `api`: the balancer, where clients come from."""
        return self.addresses(SWITCH_ADDRESS)[0] if name == "api" else self.host(name).address

    def host_directory(self, host: Host) -> Path:
        return self.directory / "hosts" / host.name

    def to_dict(self) -> dict[str, Any]:
        return {
            "name": self.name,
            "control": self.control,
            "nodes": self.nodes,
            "grpc_port": self.grpc_port,
            "rest_port": self.rest_port,
            "control_flags": list(self.control_flags),
            "node_flags": list(self.node_flags),
            "store": self.store,
            "added": list(self.added),
            "removed": list(self.removed),
            "prometheus_port": self.prometheus_port,
            "shared_storage": self.shared_storage,
            "offline": self.offline,
            "images": self.images,
            "profile": self.profile,
            "encrypt_pod_traffic": self.encrypt_pod_traffic,
            **({} if self.ip_family == MODES[0] else {"ip_family": self.ip_family}),  # unknown to earlier releases
            **({"disable": list(self.disable)} if self.disable else {}),
        }

    @classmethod
    def from_dict(cls, document: dict[str, Any]) -> Topology:
        return cls(
            **{
                **document,
                "control_flags": tuple(document["control_flags"]),
                "node_flags": tuple(document["node_flags"]),
                "disable": tuple(document.get("disable", ())),
                "added": tuple(document.get("added", ())),
                "removed": tuple(document.get("removed", ())),
            }
        )


def _role(name: str) -> str:
    return name.rpartition("-")[0]


def _number(name: str) -> int:
    return int(name.rpartition("-")[2])
