"""Explains why an Ingress is unreachable."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from control.ingress.acme.settings import ISSUED
from control.ingress.ingressclass import ADOPTED, CLASS_ANNOTATION, CONTROLLER, served
from control.ingress.nginx.values import PREFIX
from control.ingress.reports import HOST_CONFLICT, NOT_SERVED, PORT_CONFLICT
from control.insight.ref import Ref
from control.insight.why.cause import Cause, quoted
from control.insight.why.clues import graph, spelling
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Grade, label, listed, note, warnings, wrong
from control.insight.why.fixes import Fix, Remedy, advise
from control.insight.why.observe.ingress import certificates, requests
from control.insight.why.observe.network import connections, services
from control.insight.why.observe.objects import foreignsettings, missing
from control.registry.kinds.networking import ingress_backends
from steersman._mergepatch import without_null_fields
from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Service
from steersman.types.meta import PartialObject
from steersman_common.foreign.values import TRAEFIK_CLASS, entry_points
from steersman_common.network import nodebalancer
from steersman_common.nodes.inspections import Certificate, Url

UNREACHABLE: Final = "is unreachable"
INGRESS_CLASS: Final = "networking.k8s.io/v1/IngressClass"


def examine(view: View, ingress: Document) -> Iterator[Explanation]:
    """Check an Ingress's class, backends, certificates and address, and send test requests through it."""
    metadata = ingress["metadata"]
    spec = ingress["spec"]
    namespace = metadata["namespace"]
    name = metadata["name"]
    faults = list(class_faults(view, ingress))
    is_builtin = not faults
    routes = []
    for host, path, backend in ingress_backends(spec):
        service = backend.get("service") or {}
        port = service.get("port") or {}
        port_name = str(port.get("name") or port.get("number") or "")
        routes.append(f"{host or '*'}{path} -> {service.get('name')}:{port_name}")
        if service and (problem := services.backend_problem(view, namespace, service["name"], port_name)) is not None:
            remedy = _backend_correction(view, ingress, service, problem.cause) or problem.remedy
            problem = replace(
                problem, remedy=remedy, origin=problem.origin or Ref("Service", namespace, service["name"])
            )
            faults.append(
                problem.behind(UNREACHABLE, Finding(text=f"{host or '*'}{path} routes to Service {service['name']}"))
            )
        if service and (target := view.get(Service, namespace, service["name"])) is not None:
            faults += foreignsettings.closed_backend(view, target) if is_builtin else ()
            faults += connections.blocks_proxies(view, target, port_name)
    faults += _basic_auth(view, metadata) if is_builtin else ()
    yield from faults
    issuer_events = certificates.latest_events(view, namespace, metadata["uid"])
    for tls in spec.get("tls") or ():
        secret = tls.get("secretName")
        if not secret or (secret in issuer_events and issuer_events[secret].reason != ISSUED):
            continue  # `certificates.examine` explains it
        yield from certificates.overdue(view, namespace, secret)
        if view.is_missing("Secret", namespace, secret):
            absent = Certificate(secret=f"{namespace}/{secret}")
            guide = Finding(text="docs/guides/https.md explains when the cluster obtains a certificate itself")
            yield certificates.presented(view, absent, "", namespace).behind("has no TLS certificate", guide)
    proxies_namespace, proxies_name = nodebalancer.PROXY_SERVICE.split("/")
    proxies = view.get(Service, proxies_namespace, proxies_name)
    if (
        is_builtin
        and proxies is not None
        and (on_nodes := nodebalancer.condition_of(proxies))
        and on_nodes.reason == nodebalancer.PORT_CONFLICT
    ):
        remedy = "give that Service another port, or the type ClusterIP"
        yield wrong("may be unreachable", quoted("load-balancer-port-conflict", on_nodes.message), remedy)
    hosts = [rule["host"] for rule in spec.get("rules") or () if rule.get("host")]
    hint = Finding(text=f"it serves only requests for {listed(hosts)}; other hosts return 404") if hosts else None
    addresses = [
        address.get("ip") or address.get("hostname")
        for address in (ingress.get("status") or {}).get("loadBalancer", {}).get("ingress") or ()
    ]
    obj = PartialObject.from_dict(ingress)
    if is_builtin and not addresses:
        yield Explanation(grade=Grade.WAITING, state="has no address yet", cause=Cause("awaiting-address"))
    route_name = f"ingress/{namespace}/{name}"
    request_faults, tried = requests.of_object(
        view, route_name, [(url, "") for url in _urls(spec, metadata)] if is_builtin else (), send=not faults
    )
    has_open_order = any(event.reason != ISSUED for event in issuer_events.values())
    yield from (fault for fault in request_faults if not (has_open_order and certificates.is_invalid(fault)))
    lacks_route = any(
        request.answered and (request.route is None or request.route.name != route_name) for request in tried
    )
    if lacks_route and (reason := refusal(view, ingress)):
        yield reason
    findings = (
        Finding(text="; ".join(routes) or f"Ingress {name} has no rules"),
        *([hint] if hint else []),
        *warnings(view, obj),
    )
    yield requests.summary(tried, f"is served at {listed(map(str, addresses))}", findings)


def _backend_correction(view: View, ingress: Document, backend: Document, cause: Cause) -> Fix | None:
    """Correct a typo in a backend's name, or a port that its Service lacks if that has only one."""
    key = graph.key(view, "Service", ingress["metadata"]["namespace"], backend["name"])
    service = view.get(Service, key.namespace, key.name)
    change: Document
    if service is None and (name := missing.meant(view, key)):
        change = {"name": name}
        text = f"change the backend to Service {name}"
    elif service is not None and cause.code == "service-lacks-port" and len(service.spec.ports) == 1:
        change = {"port": {"number": service.spec.ports[0].port, "name": None}}
        text = f"change the backend's port to {service.spec.ports[0].port}"
    else:
        return None
    spec = copy.deepcopy(ingress["spec"])
    for _, _, other in ingress_backends(spec):
        if other.get("service") == backend:
            # A patch merges the default backend, and replaces the list of rules.
            is_merged = other is spec.get("defaultBackend")
            other["service"] |= change if is_merged else without_null_fields(change)
    return Fix(text, label("Ingress", ingress["metadata"]["name"]), {"spec": spec}, namespace=key.namespace)


def _basic_auth(view: View, metadata: Document) -> Iterator[Explanation]:
    """Explain a basic authentication Secret that is missing, or lacks the key `auth`."""
    annotations = metadata.get("annotations") or {}
    namespace = metadata["namespace"]
    name = annotations.get(f"{PREFIX}auth-secret", "").removeprefix(f"{namespace}/")
    if annotations.get(f"{PREFIX}auth-type") != "basic" or not name or "/" in name:
        return
    secret = view.get("Secret", namespace, name)
    if view.is_missing("Secret", namespace, name):
        template = "steer create secret generic {} --from-file auth=HTPASSWD_FILE"
        cause = Cause(
            "not-found",
            "{object}, which its annotation auth-secret names, does not exist in namespace {namespace}",
            object=Ref("Secret", namespace, name),
            namespace=namespace,
        )
        yield wrong("answers 503", cause, advise("create it", template, name, namespace=namespace))
    elif secret and annotations.get(f"{PREFIX}auth-secret-type") != "auth-map" and "auth" not in secret.get("data", {}):
        yield wrong(
            "refuses every password",
            Cause(
                "key-not-found",
                "{object}, which its annotation auth-secret names, has no key auth",
                object=Ref("Secret", namespace, name),
            ),
            "store the htpasswd file under the key auth",
        )


def class_faults(view: View, ingress: Document) -> Iterator[Explanation]:
    """Explain an Ingress whose class the built-in proxies do not serve."""
    metadata = ingress["metadata"]
    spec = ingress["spec"]
    controllers = {obj["metadata"]["name"]: obj["spec"].get("controller", "") for obj in view.list(INGRESS_CLASS)}
    annotations = metadata.get("annotations") or {}
    chosen = spec.get("ingressClassName") or annotations.get(CLASS_ANNOTATION) or ""
    k3s = chosen == TRAEFIK_CLASS and foreignsettings.is_enabled(view)
    if served(spec.get("ingressClassName"), annotations, controllers, k3s=k3s):
        return
    has_address = bool((ingress.get("status") or {}).get("loadBalancer", {}).get("ingress"))
    if chosen in controllers and has_address:
        cause = Cause(
            "ingress-class-foreign",
            "its class {name} belongs to the controller {controller}, which has given it an address",
            name=chosen,
            controller=controllers[chosen],
        )
        yield Explanation(grade=Grade.PAST, state="was not checked", cause=cause, undecided=True)
    elif not view.may_list(INGRESS_CLASS, ""):
        if not has_address:
            cause = Cause(
                "hidden",
                "no controller of its class {name} has given it one, and you may not list IngressClasses",
                name=chosen,
            )
            yield Explanation(grade=Grade.WAITING, state="has no address", cause=cause, undecided=True)
    else:
        builtin_classes = [name for name, controller in controllers.items() if controller == CONTROLLER] or sorted(
            ADOPTED
        )
        if not chosen:
            cause = Cause(
                "no-ingress-class", "it has no ingressClassName, and the cluster has other Ingress controllers"
            )
        elif chosen in controllers:
            cause = Cause(
                "ingress-class-foreign",
                "its class {name} belongs to the controller {controller}, not to the built-in one",
                name=chosen,
                controller=controllers[chosen],
            )
        else:
            cause = Cause("ingress-class-not-found", "its class {name} does not exist", name=chosen)
        remedy: Remedy = f"check that a controller for it is running, or set ingressClassName: {builtin_classes[0]}"
        if spec.get("ingressClassName") and (meant := spelling.meant(chosen, {*controllers, *ADOPTED})):
            patch = {"spec": {"ingressClassName": meant}}
            remedy = Fix(f"change ingressClassName to {meant}", label("Ingress", metadata["name"]), patch)
        yield (note if chosen in controllers else wrong)(
            "may not be served" if chosen in controllers else "is not served",
            cause,
            remedy,
        )


def refusal(view: View, document: Document) -> Explanation | None:
    """Explain why the Ingress controller skipped rules, from its latest event.

    Call this only when a route is missing, because an event remains after its cause is fixed.
    """
    events = view.events(document["metadata"]["uid"], document["metadata"]["namespace"])
    event = next(
        (event for event in reversed(events) if event.reason in (HOST_CONFLICT, NOT_SERVED, PORT_CONFLICT)), None
    )
    if event is None:
        return None
    remedy = Fix(
        "change the host, path or annotations of the rejected rule",
        label(document["kind"], document["metadata"]["name"]),
    )
    return wrong("is not served", quoted("ingress-rule-rejected", event.message), remedy)


def _urls(spec: Document, metadata: Document) -> list[Url]:
    """A URL for each rule."""
    secure = {host for entry in spec.get("tls") or () if entry.get("secretName") for host in entry.get("hosts") or ()}
    ports = entry_points(metadata.get("annotations") or {})
    urls = (
        requests.sample_url("https", host, 443, path)
        if ports.https and (host in secure or not ports.http)
        else requests.sample_url("http", host, 80, path)
        for host, path, _ in ingress_backends(spec)
    )
    return list(dict.fromkeys(filter(None, urls)))
