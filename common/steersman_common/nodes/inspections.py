"""The questions that members ask agents for `steer why`, and the replies. Both travel as JSON.

An agent trusts the member: `control/steersman_control/insight/why/cluster/inspector.py` checks the caller's rights and
chooses the addresses. An agent refuses a question that it cannot decode, so a new kind of question needs no upgrade
order.
"""

from __future__ import annotations

import datetime as dt
import re
from enum import StrEnum
from typing import Final
from urllib.parse import quote, unquote, urlsplit

from msgspec import Struct

from steersman.types.proxy import Route
from steersman_common.pods.keptlogs import Owner

CONNECT_TIMEOUT_S: Final = 2.5  # allows for one lost SYN
RESPONSE_TIMEOUT_S: Final = 7.0  # longer than the proxy waits for a connection to a backend
USER_AGENT: Final = "steer-why"  # such a request neither waits for a pod nor wakes one
TOO_OLD: Final = "the node's agent is too old for this check"  # the answer to a question that it cannot decode
DEFAULT_PORTS: Final = {"http": 80, "https": 443}
_HOST: Final = re.compile(r"[a-z0-9_.-]{1,253}")
_ESCAPE: Final = re.compile(r"%[0-9a-fA-F]{2}")
_SAFE_CHARACTERS: Final = "/%:@!$&'()*+,;=?"


class Url(Struct, frozen=True):
    """An HTTP or HTTPS URL. Its host is only ever sent as a name, and never resolved or connected to."""

    scheme: str
    host: str
    port: int
    path: str = "/"
    query: str = ""

    @classmethod
    def parse(cls, text: str) -> Url:
        """Normalize the path as the proxy does, so that both choose the same route. Raises ValueError.

        >>> str(Url.parse("HTTPS://Shop.example:443/%63art/a b?x=1#top"))
        'https://shop.example/cart/a%20b?x=1'
        """
        parts = urlsplit(text)
        host = (parts.hostname or "").removesuffix(".")
        if parts.scheme not in DEFAULT_PORTS or not _HOST.fullmatch(host):
            raise ValueError("write it as http://HOST[:PORT]/PATH or https://HOST[:PORT]/PATH")
        if parts.username is not None:
            raise ValueError("remove the username and password")
        if {".", ".."} & set(re.split(r"[/\\;]", unquote(parts.path))):
            raise ValueError('remove the segments "." and ".." from its path')
        path = _ESCAPE.sub(
            lambda escape: quote(bytes.fromhex(escape[0][1:]), safe=""), quote(parts.path, _SAFE_CHARACTERS)
        )
        return cls(
            parts.scheme,
            host,
            parts.port or DEFAULT_PORTS[parts.scheme],
            path or "/",
            quote(parts.query, _SAFE_CHARACTERS),
        )

    @property
    def authority(self) -> str:
        return self.host if self.port == DEFAULT_PORTS[self.scheme] else f"{self.host}:{self.port}"

    @property
    def target(self) -> str:
        """The path and query, as in a request line."""
        return f"{self.path}?{self.query}" if self.query else self.path

    def __str__(self) -> str:
        return f"{self.scheme}://{self.authority}{self.target}"


class Outcome(StrEnum):
    """How an attempt to open a TCP connection ended."""

    CONNECTED = "connected"
    REFUSED = "refused"
    TIMED_OUT = "timed out"
    NO_ROUTE = "no route to host"
    PROHIBITED = "prohibited"


# --- a pod's sockets ---


class ListSockets(Struct, frozen=True, tag=True):
    """Asks for a pod's listening sockets, and whether TCP ports accept connections from the node.

    Attributes:
        ports: the ports to test. On the host network, only these ports are listed.
        owners: find the owner of each socket, which requires a scan of all processes.
        name_programs: also name the programs outside the pod.
        connect_to_all: also test the ports that are bound to all addresses. Applications notice such connections.
    """

    namespace: str
    pod: str
    ports: tuple[int, ...]
    owners: bool = False
    name_programs: bool = False
    connect_to_all: bool = False


class Socket(Struct, frozen=True):
    """A listening socket.

    Attributes:
        container: the container of the pod that owns it.
        foreign: the socket is known to belong to a process outside the pod, which `program` may name.
        is_cluster: that process is one of Steersman's own servers.
    """

    protocol: str
    address: str
    port: int
    container: str = ""
    foreign: bool = False
    program: str = ""
    is_cluster: bool = False


class Sockets(Struct, frozen=True):
    listening: tuple[Socket, ...] = ()
    outcomes: dict[int, Outcome] = {}  # the result for each tested port; no port is tested on the host network


# --- from a pod's network ---


class Resolve(Struct, frozen=True, tag=True):
    """Resolve a Service's name with a pod's /etc/hosts and /etc/resolv.conf. Only the cluster's DNS server is queried."""

    namespace: str
    pod: str
    service_namespace: str
    service: str


class Lookup(StrEnum):
    """The outcome of a name resolution."""

    RESOLVED = "resolved"
    HOSTS_FILE = "hosts file"
    OTHER_NAMESERVER = "other nameserver"  # the pod uses another nameserver, which was not queried
    FULL_NAME_ONLY = "full name only"  # the search list does not lead to the Service
    NO_RECORD = "no record"
    NO_RESPONSE = "no response"


class Resolution(Struct, frozen=True):
    lookup: Lookup
    name: str  # the shortest name that should resolve from the pod's namespace
    full_name: str
    nameserver: str = ""
    addresses: tuple[str, ...] = ()


class Connect(Struct, frozen=True, tag=True):
    """Open and close TCP connections from a pod's network. The reply lists an `Outcome` for each address and port."""

    namespace: str
    pod: str
    targets: tuple[tuple[str, int], ...]


class MeasurePaths(Struct, frozen=True, tag=True):
    """Send large pings through the tunnel to other nodes.

    The reply maps each node to a `PathFault`, or to None if the pings pass. It omits a node that answers no ping.
    """

    nodes: tuple[str, ...]


class PathFault(Struct, frozen=True):
    """Large packets are lost between two nodes. The texts are those that the nodes' conditions would have."""

    cause: str
    fix: str


# --- the node's proxy ---


class FindRoute(Struct, frozen=True, tag=True):
    """Asks how the node's proxy would route a GET request. The request is not sent.

    Attributes:
        gateway: the key of the Gateway at whose address the request arrives; "": the shared address; None: any address.
        namespace: if several addresses have a matching route, the route in this namespace is preferred.
    """

    url: Url
    name_programs: bool = False
    gateway: str | None = None
    namespace: str = ""


class Certificate(Struct, frozen=True):
    """The certificate for a host. `secret` is "namespace/name", or empty if none is configured."""

    secret: str = ""
    exists: bool = False
    usable: bool = False
    names: tuple[str, ...] = ()
    not_before: dt.datetime | None = None
    not_after: dt.datetime | None = None
    self_signed: bool = False

    def covers(self, host: str) -> bool:
        """Whether clients accept the certificate for a host. A wildcard stands for one label."""
        return host in self.names or f"*.{host.partition('.')[2]}" in self.names


class Routing(Struct, frozen=True):
    """The proxy's configuration for a URL.

    Attributes:
        has_port: whether the proxy should listen on the URL's port.
        port_problem: why the proxy does not listen on that port.
        port_taken: whether another program uses that port.
        tls: whether the port expects TLS.
        certificate: None if the proxy does not terminate TLS.
        route: the matching route. For TLS passthrough and TCP, its name is "service/NAMESPACE/NAME".
        rejection: why Envoy rejected the route.
        gateway: the Gateway whose dedicated address was checked, or "" for the shared address.
    """

    has_port: bool = False
    port_problem: str = ""
    port_taken: bool = False
    tls: bool = False
    certificate: Certificate | None = None
    route: Route | None = None
    rejection: str = ""
    gateway: str = ""


class SendRequest(Struct, frozen=True, tag=True):
    """Send a GET request to the node's own proxy, unless the URL no longer matches this route."""

    url: Url
    route: Route
    gateway: str = ""


class Response(Struct, frozen=True):
    """The status of a response, or 0 and an `error`. `proxy_error` is the body, only if it is an error of Envoy's."""

    status: int = 0
    location: str = ""
    proxy_error: str = ""
    error: str = ""
    timed_out: bool = False


class CheckHttps(Struct, frozen=True, tag=True):
    """Asks whether the node's proxy accepts TLS connections for a host, with the certificate of one of `secrets`, if any.

    The reply says what is missing. It is empty if nothing is, or if the node is excluded from serving Ingresses.
    """

    host: str
    secrets: tuple[str, ...] = ()


# --- Services ---


class CountBackends(Struct, frozen=True, tag=True):
    """How many endpoints the node's Service proxy selects for each port. The reply maps port names to counts."""

    namespace: str
    service: str


# --- measurements ---


class MeasurePod(Struct, frozen=True, tag=True):
    """Asks for a `PodLoad`."""

    namespace: str
    pod: str


class MeasureNode(Struct, frozen=True, tag=True):
    """Asks for a `NodeLoad`."""


class Stall(Struct, frozen=True):
    """The percentage of time in which all active tasks waited for a resource: "full" in the kernel's PSI."""

    last_10s: float = 0
    last_60s: float = 0


class ContainerLoad(Struct, frozen=True):
    periods: int = 0  # the number of CPU quota periods in about the last minute
    throttled_periods: int = 0
    memory_bytes: int = 0  # anonymous memory: caches fill any limit, and are reclaimed
    memory_limit: int = 0
    zombies: int = 0
    stalls: dict[str, Stall] = {}  # by "cpu", "memory" and "io"; empty if the kernel does not measure them


class NodeLoad(Struct, frozen=True):
    stalls: dict[str, Stall] = {}
    connections: int = 0  # entries in the conntrack table
    max_connections: int = 0


class MisplacedData(Struct, frozen=True):
    """A container has written to its image's VOLUME directories `paths`, while its claim at `claim_path` is empty."""

    container: str
    paths: tuple[str, ...]
    claim: str
    claim_path: str


class PodLoad(Struct, frozen=True):
    containers: dict[str, ContainerLoad] = {}  # running containers, by name
    failed_lookups: dict[str, int] | None = None  # counts by host name; None: not known
    node: NodeLoad = NodeLoad()
    services: tuple[str, ...] = ()  # the host names of the Services that the pod has looked up
    misplaced: tuple[MisplacedData, ...] = ()
    # Those of the failed names and Services that the pod keeps looking up. None: not known, or it is still starting.
    retried: tuple[str, ...] | None = None


class ListKeptLogs(Struct, frozen=True, tag=True):
    """Asks for the deleted pods of a namespace that match every field. The reply is `KeptPods`."""

    namespace_uid: str
    pod: str = ""
    owner: Owner | None = None
    selector: str = ""
    since: dt.datetime | None = None


class ReadKeptLog(Struct, frozen=True, tag=True):
    """Asks for the lines of a deleted pod's log. The reply is bytes, or null if the node does not keep the log."""

    namespace_uid: str
    pod: str
    uid: str
    container: str
    previous: bool = False
    tail_lines: int | None = None
    since: dt.datetime | None = None
    timestamps: bool = False


class SurveyData(Struct, frozen=True, tag=True):
    """One node's part of a `hostdata.Survey`. The reply is `hostdata.NodeFacts`.

    `fingerprinted` are those of the `volumes` whose fingerprint is wanted.
    """

    project: str
    volumes: tuple[str, ...] = ()
    fingerprinted: tuple[str, ...] = ()
    directories: tuple[str, ...] = ()
    new_services: tuple[str, ...] = ()
    creates: bool = False


Question = (
    ListSockets
    | Resolve
    | Connect
    | MeasurePaths
    | FindRoute
    | SendRequest
    | CheckHttps
    | CountBackends
    | MeasurePod
    | MeasureNode
    | ListKeptLogs
    | ReadKeptLog
    | SurveyData
)
