"""Typed views of the configuration of the nodes' proxies: ports, hosts, routes and backends.

The control plane builds these documents from Ingresses and Gateway API objects (`control/steersman_control/ingress`),
and each agent turns them into its proxy's configuration (`node/steersman_node/envoy`). They refer to Services and
Secrets, which each node resolves.

    ProxyPorts   a single document with all ports, their chains, and the names of all hosts that exist
    ProxyHost    the routes of one domain in one route table, in matching order

Times are in seconds, and 0 means no limit.
"""

from __future__ import annotations

from http import HTTPStatus
from typing import ClassVar, Final

from msgspec import field

from steersman.types.meta import KubeObject, View

PORTS: Final = "ports"  # the name of the one ProxyPorts
LISTENER_HEADER: Final = "x-steersman-listener"  # carries `Chain.listener` while the proxy chooses a request's route
ASLEEP: Final = "asleep"  # an autoscaler has scaled the workload to zero, and a request wakes it
STOPPED: Final = "stopped"  # the workload has no replicas, and no request starts it


class TextMatch(View, frozen=True):
    """A match on a header or query parameter. `kind` is exact, prefix, regex (on the whole value) or present."""

    name: str
    value: str = ""
    kind: str = "exact"
    inverted: bool = False


class PathMatch(View, frozen=True):
    """A match on the path. `kind` is exact, prefix (by segment: /a matches /a/b, but not /ab), string (a prefix by
    characters) or regex (on the whole path).
    """

    value: str = "/"
    kind: str = "prefix"
    ignore_case: bool = False


class RequestMatch(View, frozen=True):
    """A route's match conditions. A request must meet all of them."""

    path: PathMatch = field(default_factory=PathMatch)
    method: str = ""
    headers: tuple[TextMatch, ...] = ()
    query: tuple[TextMatch, ...] = ()


class HeaderChanges(View, frozen=True):
    """Headers to set, add or remove. `set` replaces existing values, and `add` appends to them."""

    set: tuple[tuple[str, str], ...] = ()
    add: tuple[tuple[str, str], ...] = ()
    remove: tuple[str, ...] = ()


class BackendTLS(View, frozen=True):
    """The TLS settings for connections from the proxy to a backend.

    Attributes:
        hostname: the SNI name. If `verified` is set, the backend's certificate must have this name.
        verified: whether the backend's certificate is verified.
        authorities: ConfigMaps and Secrets with CA certificates ("ConfigMap/namespace/name"). Empty uses the system's CAs.
        names: subject alternative names ("DNS:…" or "URI:…") to accept instead of `hostname`.
        certificate: the Secret ("namespace/name") with the proxy's client certificate.
    """

    hostname: str = ""
    verified: bool = False
    authorities: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    certificate: str = ""


class AddressBlock(View, frozen=True):
    """An IP range in CIDR notation, without the subranges in `excepted`."""

    cidr: str
    excepted: tuple[str, ...] = ()


class Backend(View, frozen=True):
    """The endpoints of a Service's port, or another server.

    Attributes:
        service: "namespace/name". Without a Service or an address, the reference is invalid and requests get a 500.
        port: the Service's port, by number or by name.
        address: "host:port" of a server that is not a Service.
        weight: the backend's relative share of the requests.
        protocol: "http1", "http2", or "client" for the client's protocol. Empty uses the port's appProtocol, or HTTP/1.1.
        sticky: whether `Route.hash_by` chooses the endpoint.
        near: whether to use only the endpoints that the Service's cluster IP routes to from this node.
        origin: the namespace on whose behalf an `address` or an ExternalName is reached.
        egress: the destinations that the NetworkPolicies of `origin` allow. None allows all.
        hostname: selects the endpoint with this hostname, such as one pod of a StatefulSet.
    """

    service: str = ""
    port: str = ""
    address: str = ""
    weight: int = 1
    protocol: str = ""
    tls: BackendTLS | None = None
    connect_timeout: float = 5.0
    sticky: bool = False
    request_headers: HeaderChanges | None = None
    response_headers: HeaderChanges | None = None
    near: bool = False
    origin: str = ""
    egress: tuple[AddressBlock, ...] | None = None
    hostname: str = ""


class Redirect(View, frozen=True):
    r"""A redirect response. Empty fields keep their value from the request. With a `scheme`, the default port is
    the scheme's.

    Attributes:
        pattern: a regular expression for the request's path. `path` can refer to its capture groups, as in \1.
        location: the whole URL, with nginx variables such as ${request_uri}. It takes precedence over the other parts.
    """

    scheme: str = ""
    host: str = ""
    port: int = 0
    path: str = ""
    prefix: str | None = None  # replaces the matched prefix
    code: int = 302
    pattern: str = ""
    location: str = ""


class Rewrite(View, frozen=True):
    r"""A rewrite of a request's host or path. `path` can refer to the capture groups of `pattern`, as in \1.

    Attributes:
        path: the new path. Its query string goes before the request's query. A final "?" drops the request's query.
        host_header: the request header that becomes the Host.
        uri: the new path and query, with nginx variables.
    """

    host: str = ""
    path: str = ""
    prefix: str | None = None  # replaces the matched prefix
    pattern: str = ""
    host_header: str = ""
    uri: str = ""


class Retries(View, frozen=True):
    """A retry policy: the number of attempts, the status codes to retry, and the back-off."""

    attempts: int = 1
    codes: tuple[int, ...] = ()
    backoff: float = 0.0
    idempotent_only: bool = False  # `codes` do not apply to POST, PATCH and LOCK
    after_reset: bool = False  # also if the backend has received the request, and then disconnects or times out


class Mirror(View, frozen=True):
    """A backend that receives a copy of a share of the requests, given per million. Its responses are discarded."""

    backend: Backend
    per_million: int = 1_000_000


class HashBy(View, frozen=True):
    """The key that pins requests to an endpoint: a header, query parameter, cookie or the client's address.

    If `ttl` is set, the proxy creates the cookie for clients that lack it. A `ttl` of 0 creates a session cookie.
    A `persistent` cookie names the endpoint, so a session stays there when endpoints are added.
    """

    kind: str  # header, query, cookie, address
    name: str = ""
    ttl: float | None = None
    path: str = ""
    attributes: tuple[tuple[str, str], ...] = ()
    persistent: bool = False


class CrossOrigin(View, frozen=True):
    """A CORS policy. Each origin may contain one `*` wildcard.

    With `every_response`, as in ingress-nginx, all responses to an allowed origin have all headers, every OPTIONS request
    is a preflight, and the origin "*" is sent as it is.
    """

    origins: tuple[str, ...] = ("*",)
    methods: tuple[str, ...] = ()
    headers: tuple[str, ...] = ()
    exposed: tuple[str, ...] = ()
    max_age: int = 0
    credentials: bool = False
    every_response: bool = False


class RateLimit(View, frozen=True):
    """A rate limit for each client address: the requests per period, and the burst."""

    requests: int
    seconds: int = 1
    burst: int = 0
    status: int = 503


class ExternalAuth(View, frozen=True):
    """An external authorization server. A 2xx response allows the request. Any other response goes to the client.

    A 401 redirects to the URL `signin`, if set. `forward` lists the server's response headers to pass to the backend.
    `path`, `signin` and `request_redirect` (the header X-Auth-Request-Redirect) may have nginx variables. The server's
    cookies are added to successful responses and redirects, or with `always_set_cookie` to all responses.
    """

    backend: Backend
    host: str
    path: str
    method: str = "GET"
    signin: str = ""
    signin_parameter: str = "rd"
    forward: tuple[str, ...] = ()
    request_redirect: str = ""
    always_set_cookie: bool = False


class BasicAuth(View, frozen=True):
    """HTTP basic authentication. The Secret ("namespace/name") holds an htpasswd file, or one key for each user."""

    secret: str
    realm: str = ""
    by_user: bool = False


class Route(View, frozen=True):
    """A routing rule for HTTP requests. `name` ("ingress/namespace/name") appears in metrics and in the access log."""

    name: str
    match: RequestMatch = field(default_factory=RequestMatch)
    backends: tuple[Backend, ...] = ()
    redirect: Redirect | None = None
    status: int = 0  # a direct response from the proxy
    rewrite: Rewrite | None = None
    request_headers: HeaderChanges | None = None
    response_headers: HeaderChanges | None = None
    timeout: float = 0.0  # the limit for the whole request
    try_timeout: float = 0.0  # the limit for each attempt
    idle_timeout: float = 0.0  # the limit for a period without traffic in either direction
    retries: Retries | None = None
    mirrors: tuple[Mirror, ...] = ()
    hash_by: tuple[HashBy, ...] = ()
    cors: CrossOrigin | None = None
    allowed: tuple[str, ...] = ()  # client CIDRs; empty allows all
    denied: tuple[str, ...] = ()
    limits: tuple[RateLimit, ...] = ()
    external_auth: ExternalAuth | None = None
    basic_auth: BasicAuth | None = None
    max_body: int = 0  # bytes
    max_connections: int = 0  # concurrent requests per client address
    body: str = ""  # the body of the direct response
    merge_slashes: bool = False  # repeated and percent-encoded slashes match a slash of the path
    uid: str = ""  # the UID of the Ingress or route, for events
    hold: float = 0.0  # the longest that a request waits for a ready pod
    monitor_paths: tuple[str, ...] = ()  # paths of uptime monitors, which neither wake a workload nor count as traffic
    workload: str = ""  # why the backends have no pods, if that is known: ASLEEP or STOPPED
    restricted: bool = False  # a redirect that takes the place of a route that restricts access

    @property
    def restrictions(self) -> frozenset[object]:
        """The conditions under which a client is served. A route that only returns a server error admits nobody."""
        conditions = (
            self.allowed and ("allowed", frozenset(self.allowed)),
            self.denied and ("denied", frozenset(self.denied)),
            self.basic_auth,
            self.external_auth,
            self.restricted and "redirected",
            self.status >= HTTPStatus.INTERNAL_SERVER_ERROR and "closed",
        )
        return frozenset(filter(None, conditions))

    @property
    def restricts_access(self) -> bool:
        """Whether some client must not get the backends' pages, so that its requests must not reach a wider route."""
        return bool(self.restrictions)

    def redirected(self, redirect: Redirect) -> Route:
        """Return a route that redirects this route's requests. As in nginx, it does so before it checks access."""
        return Route(
            name=self.name,
            match=self.match,
            redirect=redirect,
            cors=self.cors,
            merge_slashes=True,
            restricted=self.restricts_access,
        )

    def closed(self, status: int = HTTPStatus.SERVICE_UNAVAILABLE.value) -> Route:
        """Return a route that rejects this route's requests, also those with repeated or encoded slashes."""
        return Route(name=self.name, uid=self.uid, match=self.match, status=status, merge_slashes=True)


class ClientValidation(View, frozen=True):
    """The CAs that a client's certificate must come from, as "ConfigMap/namespace/name".

    With `optional`, clients are asked for a certificate, but are also served without a valid one.
    """

    authorities: tuple[str, ...]
    optional: bool = False


class Chain(View, frozen=True):
    """A filter chain: the settings for a subset of a port's connections.

    Attributes:
        name: unique within the port.
        server_names: the SNI names to match. Empty matches all names that no other chain has.
        tls: whether the proxy terminates TLS. Without `certificates`, it presents a self-signed certificate.
        certificates: Secrets, "namespace/name".
        table: the HTTP route table. If empty, connections are forwarded to `backends`.
        listener: the domain of the Gateway's listener, which routes can match in the header `LISTENER_HEADER`.
    """

    name: str
    server_names: tuple[str, ...] = ()
    tls: bool = False
    certificates: tuple[str, ...] = ()
    table: str = ""
    backends: tuple[Backend, ...] = ()
    listener: str = ""
    client_validation: ClientValidation | None = None


class ClientSettings(View, frozen=True):
    """The sources of client addresses and forwarding headers that a port trusts.

    Attributes:
        proxy_protocol: whether connections may begin with a PROXY protocol header.
        trusted: the CIDRs of the load balancers. Only they may connect to a port with the PROXY protocol.
        address_header: the header in which the load balancers send the client's address. Empty trusts no header.
        forwarded_headers: whether X-Forwarded-Proto, -Host and -Port are trusted.
        full_forwarded_for: whether to append the peer's address to X-Forwarded-For. Otherwise the header has only the
            client's address.
        drop_underscores: whether request headers with an underscore in their name are removed.
    """

    proxy_protocol: bool = False
    trusted: tuple[str, ...] = ()
    address_header: str = ""
    forwarded_headers: bool = False
    full_forwarded_for: bool = False
    drop_underscores: bool = False


class Port(View, frozen=True):
    """A port on which every proxy listens. `protocol` is TCP or UDP.

    Attributes:
        gateway: "namespace/name" of the Gateway whose own address forwards to this port. Empty for a shared port.
        gateway_port: the port that clients use at that address.
    """

    number: int
    protocol: str = "TCP"
    chains: tuple[Chain, ...] = ()
    clients: ClientSettings = field(default_factory=ClientSettings)
    gateway: str = ""
    gateway_port: int = 0

    @property
    def public_number(self) -> int:
        """The port that clients connect to."""
        return self.gateway_port or self.number


class ProxyPorts(KubeObject, frozen=True):
    """All ports, and the keys of all hosts ("table/domain"). `excluded` names nodes that run no proxy."""

    API_VERSION: ClassVar[str] = "steersman.io/v1"
    KIND: ClassVar[str] = "ProxyPorts"
    PLURAL: ClassVar[str] = "proxyports"
    NAMESPACED: ClassVar[bool] = False

    ports: tuple[Port, ...] = ()
    hosts: tuple[str, ...] = ()
    excluded: tuple[str, ...] = ()


class ProxyHost(KubeObject, frozen=True):
    """The routes of one domain; `metadata.namespace` is the table, `metadata.name` the domain: "a.example", "*.example"
    or "*".
    """

    API_VERSION: ClassVar[str] = "steersman.io/v1"
    KIND: ClassVar[str] = "ProxyHost"
    PLURAL: ClassVar[str] = "proxyhosts"

    routes: tuple[Route, ...] = ()
