"""The fields of Gateway API objects that the proxies need, with the defaults of the specification."""

from __future__ import annotations

from typing import Any, ClassVar, Self

from msgspec import field, json
from msgspec.structs import replace

from steersman.types import KubeObject, View
from steersman.types.meta import LabelSelector
from steersman_control.ingress.gateway import installed
from steersman_control.ingress.gateway.definitions import GROUP

API_VERSION = f"{GROUP}/v1"
Condition = dict[str, Any]


class Reference(View, frozen=True):
    """A reference to an object. The defaults for `group` and `kind` depend on the field that contains it."""

    name: str
    group: str | None = None
    kind: str = ""
    namespace: str = ""


class ParentReference(View, frozen=True):
    name: str
    group: str = GROUP
    kind: str = "Gateway"
    namespace: str = ""
    section_name: str = ""
    port: int = 0


class RouteGroupKind(View, frozen=True):
    kind: str
    group: str = GROUP


class RouteNamespaces(View, frozen=True):
    from_: str = field(default="Same", name="from")
    selector: LabelSelector | None = None


class AllowedRoutes(View, frozen=True):
    namespaces: RouteNamespaces = field(default_factory=RouteNamespaces)
    kinds: tuple[RouteGroupKind, ...] = ()


class ListenerTLS(View, frozen=True):
    mode: str = "Terminate"
    certificate_refs: tuple[Reference, ...] = ()
    frontend_validation: dict[str, Any] | None = None  # of the experimental channel up to 1.3; not implemented


class Listener(View, frozen=True):
    name: str
    port: int
    protocol: str
    hostname: str = ""
    tls: ListenerTLS | None = None
    allowed_routes: AllowedRoutes = field(default_factory=AllowedRoutes)


class GatewayAddress(View, frozen=True):
    type: str = "IPAddress"
    value: str = ""


class AllowedListeners(View, frozen=True):
    namespaces: RouteNamespaces = field(default_factory=lambda: RouteNamespaces(from_="None"))


class Infrastructure(View, frozen=True):
    parameters_ref: Reference | None = None
    labels: dict[str, str] = field(default_factory=dict)
    annotations: dict[str, str] = field(default_factory=dict)


class FrontendValidation(View, frozen=True):
    ca_certificate_refs: tuple[Reference, ...] = ()
    mode: str = "AllowValidOnly"


class FrontendPortTLS(View, frozen=True):
    validation: FrontendValidation | None = None


class PortTLS(View, frozen=True):
    port: int
    tls: FrontendPortTLS = field(default_factory=FrontendPortTLS)


class FrontendTLS(View, frozen=True):
    default: FrontendPortTLS = field(default_factory=FrontendPortTLS)
    per_port: tuple[PortTLS, ...] = ()

    def validation(self, port: int) -> FrontendValidation | None:
        return next((entry.tls for entry in self.per_port if entry.port == port), self.default).validation


class GatewayBackendTLS(View, frozen=True):
    client_certificate_ref: Reference | None = None


class GatewayTLS(View, frozen=True):
    frontend: FrontendTLS = field(default_factory=FrontendTLS)
    backend: GatewayBackendTLS = field(default_factory=GatewayBackendTLS)


class GatewaySpec(View, frozen=True):
    gateway_class_name: str = ""
    listeners: tuple[Listener, ...] = ()
    addresses: tuple[GatewayAddress, ...] = ()
    allowed_listeners: AllowedListeners = field(default_factory=AllowedListeners)
    infrastructure: Infrastructure = field(default_factory=Infrastructure)
    tls: GatewayTLS = field(default_factory=GatewayTLS)


class GatewayObject(KubeObject, frozen=True):
    """The base of all Gateway API kinds. `status` stays raw JSON, because it is only compared and merged.

    Attributes:
        ignored_fields: the paths of the spec's fields that the installed definition has, but that are not implemented.
    """

    API_VERSION: ClassVar[str] = API_VERSION

    status: dict[str, Any] = field(default_factory=dict)
    ignored_fields: tuple[str, ...] = ()

    @classmethod
    def decode(cls, data: bytes | str) -> Self:
        paths = installed.ignored_fields(cls.KIND, json.decode(data))
        return replace(super().decode(data), ignored_fields=tuple(paths))


class GatewayClassSpec(View, frozen=True):
    controller_name: str = ""


class GatewayClass(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "GatewayClass"
    PLURAL: ClassVar[str] = "gatewayclasses"
    NAMESPACED: ClassVar[bool] = False

    spec: GatewayClassSpec = field(default_factory=GatewayClassSpec)


class Gateway(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "Gateway"
    PLURAL: ClassVar[str] = "gateways"

    spec: GatewaySpec = field(default_factory=GatewaySpec)


class ListenerSetSpec(View, frozen=True):
    parent_ref: ParentReference
    listeners: tuple[Listener, ...] = ()


class ListenerSet(GatewayObject, frozen=True, kw_only=True):
    KIND: ClassVar[str] = "ListenerSet"
    PLURAL: ClassVar[str] = "listenersets"

    spec: ListenerSetSpec


# --- routes ---------------------------------------------------------------------------------------------------------


class Header(View, frozen=True):
    name: str
    value: str = ""


class HeaderFilter(View, frozen=True):
    set: tuple[Header, ...] = ()
    add: tuple[Header, ...] = ()
    remove: tuple[str, ...] = ()


class PathModifier(View, frozen=True):
    type: str
    replace_full_path: str = ""
    replace_prefix_match: str = ""


class RedirectFilter(View, frozen=True):
    scheme: str = ""
    hostname: str = ""
    path: PathModifier | None = None
    port: int = 0
    status_code: int = 302


class RewriteFilter(View, frozen=True):
    hostname: str = ""
    path: PathModifier | None = None


class Fraction(View, frozen=True):
    numerator: int
    denominator: int = 100


class BackendRef(View, frozen=True):
    name: str
    group: str = ""
    kind: str = "Service"
    namespace: str = ""
    port: int = 0
    weight: int = 1
    filters: tuple[Filter, ...] = ()


class MirrorFilter(View, frozen=True):
    backend_ref: BackendRef
    percent: int | None = None
    fraction: Fraction | None = None


class CORSFilter(View, frozen=True):
    allow_origins: tuple[str, ...] = ()
    allow_credentials: bool = False
    allow_methods: tuple[str, ...] = ()
    allow_headers: tuple[str, ...] = ()
    expose_headers: tuple[str, ...] = ()
    max_age: int = 5


class Filter(View, frozen=True):
    type: str
    request_header_modifier: HeaderFilter | None = None
    response_header_modifier: HeaderFilter | None = None
    request_redirect: RedirectFilter | None = None
    url_rewrite: RewriteFilter | None = None
    request_mirror: MirrorFilter | None = None
    cors: CORSFilter | None = None


class PathMatch(View, frozen=True):
    type: str = "PathPrefix"
    value: str = "/"


class ValueMatch(View, frozen=True):
    """A match on a header or query parameter."""

    name: str
    value: str = ""
    type: str = "Exact"


class HTTPRouteMatch(View, frozen=True):
    path: PathMatch = field(default_factory=PathMatch)
    headers: tuple[ValueMatch, ...] = ()
    query_params: tuple[ValueMatch, ...] = ()
    method: str = ""


class Timeouts(View, frozen=True):
    request: str = ""
    backend_request: str = ""


class Retry(View, frozen=True):
    codes: tuple[int, ...] = ()
    attempts: int = 1
    backoff: str = ""


class HTTPRouteRule(View, frozen=True):
    name: str = ""
    matches: tuple[HTTPRouteMatch, ...] = (HTTPRouteMatch(),)
    filters: tuple[Filter, ...] = ()
    backend_refs: tuple[BackendRef, ...] = ()
    timeouts: Timeouts = field(default_factory=Timeouts)
    retry: Retry | None = None


class HTTPRouteSpec(View, frozen=True):
    parent_refs: tuple[ParentReference, ...] = ()
    hostnames: tuple[str, ...] = ()
    rules: tuple[HTTPRouteRule, ...] = (HTTPRouteRule(),)


class HTTPRoute(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "HTTPRoute"
    PLURAL: ClassVar[str] = "httproutes"

    spec: HTTPRouteSpec = field(default_factory=HTTPRouteSpec)


class GRPCMethodMatch(View, frozen=True):
    type: str = "Exact"
    service: str = ""
    method: str = ""


class GRPCRouteMatch(View, frozen=True):
    method: GRPCMethodMatch | None = None
    headers: tuple[ValueMatch, ...] = ()


class GRPCRouteRule(View, frozen=True):
    name: str = ""
    matches: tuple[GRPCRouteMatch, ...] = ()
    filters: tuple[Filter, ...] = ()
    backend_refs: tuple[BackendRef, ...] = ()


class GRPCRouteSpec(View, frozen=True):
    parent_refs: tuple[ParentReference, ...] = ()
    hostnames: tuple[str, ...] = ()
    rules: tuple[GRPCRouteRule, ...] = ()


class GRPCRoute(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "GRPCRoute"
    PLURAL: ClassVar[str] = "grpcroutes"

    spec: GRPCRouteSpec = field(default_factory=GRPCRouteSpec)


class PlainRule(View, frozen=True):
    """A rule of a TLSRoute, TCPRoute or UDPRoute."""

    name: str = ""
    backend_refs: tuple[BackendRef, ...] = ()


class PlainRouteSpec(View, frozen=True):
    parent_refs: tuple[ParentReference, ...] = ()
    hostnames: tuple[str, ...] = ()  # TLSRoute only
    rules: tuple[PlainRule, ...] = ()


class TLSRoute(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "TLSRoute"
    PLURAL: ClassVar[str] = "tlsroutes"

    spec: PlainRouteSpec = field(default_factory=PlainRouteSpec)


class TCPRoute(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "TCPRoute"
    PLURAL: ClassVar[str] = "tcproutes"

    spec: PlainRouteSpec = field(default_factory=PlainRouteSpec)


class UDPRoute(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "UDPRoute"
    PLURAL: ClassVar[str] = "udproutes"

    spec: PlainRouteSpec = field(default_factory=PlainRouteSpec)


AnyRoute = HTTPRoute | GRPCRoute | TLSRoute | TCPRoute | UDPRoute

# --- ReferenceGrant and BackendTLSPolicy ---


class GrantFrom(View, frozen=True):
    group: str
    kind: str
    namespace: str


class GrantTo(View, frozen=True):
    group: str
    kind: str
    name: str = ""


class ReferenceGrantSpec(View, frozen=True):
    from_: tuple[GrantFrom, ...] = field(default=(), name="from")
    to: tuple[GrantTo, ...] = ()


class ReferenceGrant(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "ReferenceGrant"
    PLURAL: ClassVar[str] = "referencegrants"

    spec: ReferenceGrantSpec = field(default_factory=ReferenceGrantSpec)


class PolicyTarget(View, frozen=True):
    name: str
    group: str = ""
    kind: str = "Service"
    section_name: str = ""


class SubjectAltName(View, frozen=True):
    type: str
    hostname: str = ""
    uri: str = ""


class BackendTLSValidation(View, frozen=True):
    hostname: str = ""
    ca_certificate_refs: tuple[Reference, ...] = ()
    well_known_ca_certificates: str = field(default="", name="wellKnownCACertificates")
    subject_alt_names: tuple[SubjectAltName, ...] = ()


class BackendTLSPolicySpec(View, frozen=True):
    target_refs: tuple[PolicyTarget, ...] = ()
    validation: BackendTLSValidation = field(default_factory=BackendTLSValidation)


class BackendTLSPolicy(GatewayObject, frozen=True):
    KIND: ClassVar[str] = "BackendTLSPolicy"
    PLURAL: ClassVar[str] = "backendtlspolicies"

    spec: BackendTLSPolicySpec = field(default_factory=BackendTLSPolicySpec)


KINDS: tuple[type[GatewayObject], ...] = (
    GatewayClass,
    Gateway,
    ListenerSet,
    HTTPRoute,
    GRPCRoute,
    TLSRoute,
    TCPRoute,
    UDPRoute,
    ReferenceGrant,
    BackendTLSPolicy,
)
