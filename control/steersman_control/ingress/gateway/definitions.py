"""The built-in CustomResourceDefinitions of the Gateway API, used until a user installs the official ones.

They have the names, defaults and bounds of the specification's standard channel, version 1.6, and `retry` of its
experimental channel. They lack most of its patterns and CEL rules. Definitions that a user installs replace these
(`steersman_control.api.writes.builtin_definitions`), and are never overwritten by them.

The module is long because it is one table of schemas that share their parts. The build runs it to generate the SDK's
models, so it may import only the standard library.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

Schema = dict[str, Any]
GROUP: Final = "gateway.networking.k8s.io"
CONTROLLER: Final = "steersman.io/gateway"
VERSION: Final = "v1.6.0"
# the API approval that Kubernetes requires a link to
APPROVAL: Final = "https://github.com/kubernetes-sigs/gateway-api/pull/4530"
CLASS: Final = "steersman"

LABEL: Final = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
SUBDOMAIN: Final = rf"{LABEL}(\.{LABEL})*"
HEADER: Final = r"^[A-Za-z0-9!#$%&'*+\-.^_\x60|~]+$"
DURATION: Final = "^([0-9]{1,5}(h|m|s|ms)){1,4}$"
ABSOLUTE: Final = {
    "rule": "self.type == 'RegularExpression' || (self.value.startsWith('/') && !self.value.contains('//'))",
    "message": "an Exact or PathPrefix value must be an absolute path without empty elements",
}
WITH_PORT: Final = {
    "rule": "size(self.group) > 0 || self.kind != 'Service' || has(self.port)",
    "message": "a reference to a Service must have a port",
}


# --- schema builders ---


def text(pattern: str = "", max_length: int = 253, *, min_length: int = 1, **extra: Any) -> Schema:
    return (
        {"type": "string", "minLength": min_length, "maxLength": max_length}
        | ({"pattern": pattern} if pattern else {})
        | extra
    )


def choice(*values: str, default: str = "") -> Schema:
    return {"type": "string", "enum": list(values)} | ({"default": default} if default else {})


def number(minimum: int, maximum: int = (1 << 31) - 1, **extra: Any) -> Schema:
    return {"type": "integer", "format": "int32", "minimum": minimum, "maximum": maximum} | extra


def group(required: str, properties: Mapping[str, Schema], *rules: Schema, **extra: Any) -> Schema:
    """Return an object schema. `required` is a space-separated list of property names."""
    schema: Schema = {"type": "object", "properties": dict(properties)} | extra
    if required:
        schema["required"] = required.split()
    return schema | ({"x-kubernetes-validations": list(rules)} if rules else {})


def array(items: Schema, max_items: int | None, *, min_items: int = 0, key: str = "", **extra: Any) -> Schema:
    """Return an array schema. With `key`, it has the list type "map". Otherwise it is atomic."""
    kind = (
        {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key]}
        if key
        else {"x-kubernetes-list-type": "atomic"}
    )
    return (
        {"type": "array", "items": items}
        | ({"maxItems": max_items} if max_items else {})
        | ({"minItems": min_items} if min_items else {})
        | kind
        | extra
    )


def labels(max_properties: int) -> Schema:
    return {
        "type": "object",
        "additionalProperties": {"type": "string", "maxLength": 4096},
        "maxProperties": max_properties,
    }


# --- schemas that several kinds share ---

HOST: Final = text(rf"^(\*\.)?{SUBDOMAIN}$")
NAME: Final = text()
SECTION: Final = text(f"^{SUBDOMAIN}$")
NAMESPACE: Final = text(f"^{LABEL}$", 63)
API_GROUP: Final = text(f"^$|^{SUBDOMAIN}$", min_length=0)
KIND: Final = text("^[a-zA-Z]([-a-zA-Z0-9]*[a-zA-Z0-9])?$", 63)
PORT: Final = number(1, 65535)
CONTROLLER_NAME: Final = text(rf"^{SUBDOMAIN}\/[A-Za-z0-9\/\-._~%!$&'()*+,;=:]+$")
SELECTOR: Final = group(
    "",
    {
        "matchLabels": {"type": "object", "additionalProperties": {"type": "string"}},
        "matchExpressions": array(
            group(
                "key operator",
                {
                    "key": {"type": "string"},
                    "operator": {"type": "string"},
                    "values": array({"type": "string"}, None),
                },
            ),
            None,
        ),
    },
    **{"x-kubernetes-map-type": "atomic"},
)


def reference(**defaults: str) -> dict[str, Schema]:
    """Return the properties of an object reference, with the given defaults for group and kind."""
    fields = {"group": dict(API_GROUP), "kind": dict(KIND), "name": NAME}
    for name, value in defaults.items():
        fields[name]["default"] = value
    return fields


PARENT: Final = {
    **reference(group=GROUP, kind="Gateway"),
    "namespace": NAMESPACE,
    "sectionName": SECTION,
    "port": PORT,
}
BACKEND: Final = {**reference(group="", kind="Service"), "namespace": NAMESPACE, "port": PORT}
WEIGHTED: Final = {**BACKEND, "weight": number(0, 1_000_000, default=1)}
CONDITIONS: Final = array(
    group(
        "type status reason message lastTransitionTime",
        {
            "type": text(max_length=316),
            "status": choice("True", "False", "Unknown"),
            "reason": text(max_length=1024),
            "message": text(max_length=32768, min_length=0),
            "observedGeneration": {"type": "integer", "format": "int64", "minimum": 0},
            "lastTransitionTime": {"type": "string", "format": "date-time"},
        },
    ),
    8,
    key="type",
)


def shared_status(name: str, reference_name: str) -> Schema:
    """Return the schema of a status that has one entry per controller and parent."""
    entry = group(
        f"{reference_name} controllerName conditions",
        {reference_name: group("name", PARENT), "controllerName": CONTROLLER_NAME, "conditions": CONDITIONS},
    )
    return group(name, {name: array(entry, 32)})


def pending_status(*kinds: str) -> Schema:
    """Return the default status, which an object has until a controller writes one."""
    return {
        "conditions": [
            {
                "type": kind,
                "status": "Unknown",
                "reason": "Pending",
                "message": "Waiting for controller",
                "lastTransitionTime": "1970-01-01T00:00:00Z",
            }
            for kind in kinds
        ]
    }


# --- Gateways -------------------------------------------------------------------------------------------------------


def _namespaces(default: str, *extra: str) -> Schema:
    fields = {"from": choice("All", "Selector", "Same", *extra, default=default), "selector": SELECTOR}
    return group("", fields, default={"from": default})


ROUTE_KIND: Final = group("kind", {"group": {**API_GROUP, "default": GROUP}, "kind": KIND})
CERTIFICATE: Final = group("name", {**reference(group="", kind="Secret"), "namespace": NAMESPACE})
AUTHORITY: Final = group("group kind name", {**reference(), "namespace": NAMESPACE})
LISTENER_TLS: Final = group(
    "",
    {
        "mode": choice("Terminate", "Passthrough", default="Terminate"),
        "certificateRefs": array(CERTIFICATE, 64),
        "options": labels(16),
    },
)
LISTENERS: Final = array(
    group(
        "name port protocol",
        {
            "name": SECTION,
            "hostname": HOST,
            "port": PORT,
            "protocol": text(max_length=255),
            "tls": LISTENER_TLS,
            "allowedRoutes": group(
                "",
                {"namespaces": _namespaces("Same"), "kinds": array(ROUTE_KIND, 8)},
                default={"namespaces": {"from": "Same"}},
            ),
        },
    ),
    64,
    min_items=1,
    key="name",
    **{
        "x-kubernetes-validations": [
            {
                "rule": "self.all(l, l.protocol in ['HTTP', 'TCP', 'UDP'] ? !has(l.tls) : true)",
                "message": "tls must not be specified for protocols HTTP, TCP and UDP",
            },
            {
                "rule": "self.all(l, l.protocol in ['TCP', 'UDP'] ? !has(l.hostname) : true)",
                "message": "hostname must not be specified for protocols TCP and UDP",
            },
        ]
    },
)
LISTENER_STATUS: Final = array(
    group(
        "name attachedRoutes conditions",
        {
            "name": SECTION,
            "supportedKinds": array(ROUTE_KIND, 8),
            "attachedRoutes": number(0),
            "conditions": CONDITIONS,
        },
    ),
    64,
    key="name",
)
_ADDRESS: Final = {"type": text(default="IPAddress"), "value": text(min_length=0)}
_VALIDATION: Final = group(
    "",
    {
        "validation": group(
            "caCertificateRefs",
            {
                "caCertificateRefs": array(AUTHORITY, 16, min_items=1),
                "mode": choice("AllowValidOnly", "AllowInsecureFallback", default="AllowValidOnly"),
            },
        )
    },
)
GATEWAY: Final = group(
    "gatewayClassName listeners",
    {
        "gatewayClassName": NAME,
        "listeners": LISTENERS,
        "addresses": array(group("", _ADDRESS), 16),
        "allowedListeners": group("", {"namespaces": _namespaces("None", "None")}),
        "infrastructure": group(
            "", {"labels": labels(8), "annotations": labels(16), "parametersRef": group("group kind name", reference())}
        ),
        "tls": group(
            "",
            {
                "backend": group("", {"clientCertificateRef": CERTIFICATE}),
                "frontend": group(
                    "default",
                    {
                        "default": _VALIDATION,
                        "perPort": array(group("port tls", {"port": PORT, "tls": _VALIDATION}), 64, key="port"),
                    },
                ),
            },
        ),
    },
)
GATEWAY_STATUS: Final = group(
    "",
    {
        "addresses": array(group("value", _ADDRESS), 16),
        "conditions": CONDITIONS,
        "listeners": LISTENER_STATUS,
        "attachedListenerSets": number(0),
    },
    default=pending_status("Accepted", "Programmed"),
)

# --- routes ---------------------------------------------------------------------------------------------------------

_HEADERS: Final = array(
    group("name value", {"name": text(HEADER, 256), "value": text(max_length=4096)}), 16, key="name"
)
_MODIFIER: Final = group("", {"set": _HEADERS, "add": _HEADERS, "remove": array({"type": "string"}, 16)})
_PATH: Final = group(
    "type",
    {
        "type": choice("ReplaceFullPath", "ReplacePrefixMatch"),
        "replaceFullPath": text(max_length=1024, min_length=0),
        "replacePrefixMatch": text(max_length=1024, min_length=0),
    },
)
_COMMON_FILTERS: Final = {
    "requestHeaderModifier": _MODIFIER,
    "responseHeaderModifier": _MODIFIER,
    "requestMirror": group(
        "backendRef",
        {
            "backendRef": group("name", BACKEND, WITH_PORT),
            "percent": number(0, 100),
            "fraction": group("numerator", {"numerator": number(0), "denominator": number(1, default=100)}),
        },
    ),
    "extensionRef": group("group kind name", reference()),
}
_HTTP_FILTERS: Final = {
    **_COMMON_FILTERS,
    "requestRedirect": group(
        "",
        {
            "scheme": choice("http", "https"),
            "hostname": text(f"^{SUBDOMAIN}$"),
            "path": _PATH,
            "port": PORT,
            "statusCode": {"type": "integer", "enum": [301, 302, 303, 307, 308], "default": 302},
        },
    ),
    "urlRewrite": group("", {"hostname": text(f"^{SUBDOMAIN}$"), "path": _PATH}),
    "cors": group(
        "",
        {
            "allowOrigins": array(text(), 64),
            "allowMethods": array(text(max_length=16), 9),
            "allowHeaders": array(text(HEADER, 256), 64),
            "exposeHeaders": array(text(HEADER, 256), 64),
            "allowCredentials": {"type": "boolean"},
            "maxAge": number(1, default=5),
        },
    ),
}


def _filters(kinds: Mapping[str, Schema]) -> Schema:
    """Return the schema of a list of filters. Each filter must set exactly the field that its `type` names."""
    names = {"cors": "CORS", "urlRewrite": "URLRewrite"}
    types = {name: names.get(name, name[0].upper() + name[1:]) for name in kinds}
    rules = [
        {
            "rule": f"has(self.{name}) == (self.type == '{kind}')",
            "message": f"{name} must be specified if, and only if, the type is {kind}",
        }
        for name, kind in types.items()
    ]
    return array(group("type", {"type": choice(*types.values()), **kinds}, *rules), 16)


def _value_matches(max_length: int) -> Schema:
    fields = {
        "type": choice("Exact", "RegularExpression", default="Exact"),
        "name": text(HEADER, 256),
        "value": text(max_length=max_length),
    }
    return array(group("name value", fields), 16, key="name")


_ANY_PATH: Final = {"type": "PathPrefix", "value": "/"}
_HTTP_MATCH: Final = group(
    "",
    {
        "path": group(
            "",
            {
                "type": choice("Exact", "PathPrefix", "RegularExpression", default="PathPrefix"),
                "value": text(max_length=1024, min_length=0, default="/"),
            },
            ABSOLUTE,
            default=_ANY_PATH,
        ),
        "headers": _value_matches(4096),
        "queryParams": _value_matches(1024),
        "method": choice("GET", "HEAD", "POST", "PUT", "DELETE", "CONNECT", "OPTIONS", "TRACE", "PATCH"),
    },
)
_GRPC_MATCH: Final = group(
    "",
    {
        "method": group(
            "",
            {
                "type": choice("Exact", "RegularExpression", default="Exact"),
                "service": text(max_length=1024, min_length=0),
                "method": text(max_length=1024, min_length=0),
            },
        ),
        "headers": _value_matches(4096),
    },
)


def _backends(filters: Schema | None = None) -> Schema:
    return array(group("name", {**WEIGHTED, **({"filters": filters} if filters else {})}, WITH_PORT), 16)


def _route(rule: Mapping[str, Schema], *, max_hosts: int = 16, required: str = "", **rules: Any) -> Schema:
    fields = {
        "parentRefs": array(group("name", PARENT), 32),
        "rules": array(group("", {"name": SECTION, **rule}), 16, **rules),
    }
    return group(required, fields | ({"hostnames": array(HOST, max_hosts)} if max_hosts else {}))


HTTP_ROUTE: Final = _route(
    {
        "matches": array(_HTTP_MATCH, 64, default=[{"path": _ANY_PATH}]),
        "filters": _filters(_HTTP_FILTERS),
        "backendRefs": _backends(_filters(_HTTP_FILTERS)),
        "timeouts": group("", {"request": text(DURATION), "backendRequest": text(DURATION)}),
        "retry": group(
            "",
            {"codes": array(number(400, 599), 200), "attempts": {"type": "integer"}, "backoff": text(DURATION)},
        ),
    },
    default=[{"matches": [{"path": _ANY_PATH}]}],
)
GRPC_ROUTE: Final = _route(
    {
        "matches": array(_GRPC_MATCH, 64),
        "filters": _filters(_COMMON_FILTERS),
        "backendRefs": _backends(_filters(_COMMON_FILTERS)),
    }
)
TLS_ROUTE: Final = _route({"backendRefs": _backends()}, max_hosts=1024, required="rules")
PLAIN_ROUTE: Final = _route({"backendRefs": _backends()}, max_hosts=0, required="rules")

# --- the kinds ------------------------------------------------------------------------------------------------------

_AGE: Final = {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"}


def _column(name: str, path: str) -> Schema:
    return {"name": name, "type": "string", "jsonPath": path}


def _condition_column(name: str) -> Schema:
    return _column(name, f'.status.conditions[?(@.type=="{name}")].status')


def _definition(
    kind: str,
    plural: str,
    spec: Schema,
    status: Schema | None,
    *columns: Schema,
    short: str = "",
    older_versions: str = "",
    **names: Any,
) -> Schema:
    """Build a CustomResourceDefinition. The space-separated `older_versions` are served with the same schema as v1."""
    schema = group("spec", {"spec": spec, **({"status": status} if status else {})})
    versions = [
        {
            "name": version,
            "served": True,
            "storage": version == "v1",
            "schema": {"openAPIV3Schema": schema},
            "additionalPrinterColumns": [*columns, _AGE],
            **({"subresources": {"status": {}}} if status else {}),
        }
        for version in ("v1", *older_versions.split())
    ]
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {
            "name": f"{plural}.{GROUP}",
            "annotations": {
                "api-approved.kubernetes.io": APPROVAL,
                f"{GROUP}/bundle-version": VERSION,
                f"{GROUP}/channel": "standard",
            },
        },
        "spec": {
            "group": GROUP,
            "names": {
                "kind": kind,
                "listKind": f"{kind}List",
                "plural": plural,
                "singular": kind.lower(),
                "categories": ["gateway-api"],
                **({"shortNames": [short]} if short else {}),
            },
            "scope": names.get("scope", "Namespaced"),
            "versions": versions,
        },
    }


def definitions() -> list[Schema]:
    """Return all built-in CustomResourceDefinitions of the Gateway API."""
    hosts, parents = _column("Hostnames", ".spec.hostnames"), shared_status("parents", "parentRef")
    grant = {"group": API_GROUP, "kind": KIND}
    listener_set = group(
        "parentRef listeners",
        {
            "parentRef": group("name", {**reference(group=GROUP, kind="Gateway"), "namespace": NAMESPACE}),
            "listeners": LISTENERS,
        },
    )
    immutable = {"rule": "self == oldSelf", "message": "field is immutable"}
    gateway_class = group(
        "controllerName",
        {
            "controllerName": {**CONTROLLER_NAME, "x-kubernetes-validations": [immutable]},
            "description": text(max_length=64, min_length=0),
            "parametersRef": group("group kind name", {**reference(), "namespace": NAMESPACE}),
        },
    )
    class_status = group(
        "",
        {
            "conditions": CONDITIONS,
            "supportedFeatures": array(group("name", {"name": {"type": "string"}}), 64, key="name"),
        },
        default=pending_status("Accepted"),
    )
    set_status = group(
        "", {"conditions": CONDITIONS, "listeners": LISTENER_STATUS}, default=pending_status("Accepted", "Programmed")
    )
    names = group("type", {"type": choice("Hostname", "URI"), "hostname": HOST, "uri": text()})
    policy = group(
        "targetRefs validation",
        {
            "targetRefs": array(group("group kind name", {**reference(), "sectionName": SECTION}), 16, min_items=1),
            "options": labels(16),
            "validation": group(
                "hostname",
                {
                    "hostname": text(f"^{SUBDOMAIN}$"),
                    "caCertificateRefs": array(group("group kind name", reference()), 8),
                    "wellKnownCACertificates": text(),
                    "subjectAltNames": array(names, 5),
                },
                {
                    "rule": (
                        "has(self.caCertificateRefs) && size(self.caCertificateRefs) > 0 ? "
                        "!has(self.wellKnownCACertificates) : has(self.wellKnownCACertificates)"
                    ),
                    "message": "either caCertificateRefs or wellKnownCACertificates must be specified",
                },
            ),
        },
    )
    grants = group(
        "from to",
        {
            "from": array(group("group kind namespace", {**grant, "namespace": NAMESPACE}), 16, min_items=1),
            "to": array(group("group kind", {**grant, "name": NAME}), 16, min_items=1),
        },
    )
    return [
        _definition(
            "GatewayClass",
            "gatewayclasses",
            gateway_class,
            class_status,
            _column("Controller", ".spec.controllerName"),
            _condition_column("Accepted"),
            short="gc",
            older_versions="v1beta1",
            scope="Cluster",
        ),
        _definition(
            "Gateway",
            "gateways",
            GATEWAY,
            GATEWAY_STATUS,
            _column("Class", ".spec.gatewayClassName"),
            _column("Address", ".status.addresses[*].value"),
            _condition_column("Programmed"),
            short="gtw",
            older_versions="v1beta1",
        ),
        _definition(
            "ListenerSet",
            "listenersets",
            listener_set,
            set_status,
            _condition_column("Accepted"),
            _condition_column("Programmed"),
            short="lset",
        ),
        _definition("HTTPRoute", "httproutes", HTTP_ROUTE, parents, hosts, older_versions="v1beta1"),
        _definition("GRPCRoute", "grpcroutes", GRPC_ROUTE, parents, hosts, older_versions="v1alpha2"),
        _definition("TLSRoute", "tlsroutes", TLS_ROUTE, parents, hosts, older_versions="v1alpha3 v1alpha2"),
        _definition("TCPRoute", "tcproutes", PLAIN_ROUTE, parents, older_versions="v1alpha2"),
        _definition("UDPRoute", "udproutes", PLAIN_ROUTE, parents, older_versions="v1alpha2"),
        _definition("ReferenceGrant", "referencegrants", grants, None, short="refgrant", older_versions="v1beta1"),
        _definition(
            "BackendTLSPolicy",
            "backendtlspolicies",
            policy,
            shared_status("ancestors", "ancestorRef"),
            short="btlspolicy",
            older_versions="v1alpha3",
        ),
    ]


def gateway_class() -> Schema:
    """Return the GatewayClass whose Gateways the nodes' proxies serve."""
    return {
        "apiVersion": f"{GROUP}/v1",
        "kind": "GatewayClass",
        "metadata": {"name": CLASS},
        "spec": {"controllerName": CONTROLLER, "description": "Envoy on every node"},
    }
