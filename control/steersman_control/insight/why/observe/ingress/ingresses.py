"""Explains why an Ingress is unreachable."""

from __future__ import annotations

import copy
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import msgspec

from steersman._mergepatch import without_null_fields
from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.components import conflicts
from steersman_common.components.ingressclass import ADOPTED, class_of
from steersman_common.foreign.values import entry_points
from steersman_common.network.ingressevents import HOST_CONFLICT
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.nodes.inspections import Url
from steersman_control.ingress.reports import NOT_SERVED, PORT_CONFLICT
from steersman_control.ingress.takenports import PORT_TAKEN
from steersman_control.insight.health import ingresses
from steersman_control.insight.health.ingresses import Server
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph, spelling
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, label, listed, note, warnings, wrong
from steersman_control.insight.why.fixes import Fix, Remedy, advise
from steersman_control.insight.why.observe.ingress import certificates, held, requests, takenports
from steersman_control.insight.why.observe.network import connections, services
from steersman_control.insight.why.observe.objects import addons, foreignsettings, missing
from steersman_control.registry.kinds.networking import ingress_backends

UNREACHABLE: Final = "is unreachable"
INGRESS: Final = "networking.k8s.io/v1/Ingress"
INGRESS_CLASS: Final = "networking.k8s.io/v1/IngressClass"


def examine(view: View, obj: Ingress) -> Iterator[Explanation]:
    """Check an Ingress's class, backends, certificates and address, and send test requests through it."""
    ingress = msgspec.json.decode(obj.encode())
    metadata = ingress["metadata"]
    spec = ingress["spec"]
    namespace = metadata["namespace"]
    name = metadata["name"]
    faults = list(class_faults(view, ingress))
    is_builtin = not faults
    faults += takenports.of_ingress(view, obj) if is_builtin else ()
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
            state = UNREACHABLE
            if services.is_asleep(view, namespace, service["name"]):
                state = problem.state
                problem = held.woken_by_request(problem, held.limit_of(ingress) if is_builtin else 0.0)
            faults.append(
                problem.behind(state, Finding(text=f"{host or '*'}{path} routes to Service {service['name']}"))
            )
        if service and is_builtin and (target := view.get(Service, namespace, service["name"])) is not None:
            faults += foreignsettings.closed_backend(target)
            faults += connections.blocks_proxies(view, target, port_name)
    faults += _basic_auth(view, obj) if is_builtin else ()
    faults += closures(view, obj) if is_builtin else ()
    yield from faults
    yield from _beside_traefik(view, obj) if is_builtin else ()
    of_secrets = ingresses.tls_faults(obj, cluster_of(view))
    yield from (certificates.explain(view, namespace, fault) for fault in of_secrets)
    hosts = [rule["host"] for rule in spec.get("rules") or () if rule.get("host")]
    hint = Finding(text=f"it serves only requests for {listed(hosts)}; other hosts return 404") if hosts else None
    addresses = [address.ip or address.hostname for address in obj.status.load_balancer.ingress]
    is_refused = is_builtin and ingresses.whole_refusal(obj, cluster_of(view)) is not None
    if is_refused and (reason := refusal(view, ingress)):
        yield reason
    elif is_builtin and not addresses:
        yield Explanation(grade=Grade.WAITING, state="has no address yet", cause=Cause("awaiting-address"))
    route_name = f"ingress/{namespace}/{name}"
    request_faults, tried = requests.of_object(
        view, route_name, [(url, "") for url in _urls(spec, metadata)] if is_builtin else (), send=not faults
    )
    request_faults = [certificates.of_automatic(obj, fault) for fault in request_faults]
    has_open_order = any(fault.order for fault in of_secrets)
    yield from (fault for fault in request_faults if not (has_open_order and certificates.is_invalid(fault)))
    lacks_route = any(
        request.answered and (request.route is None or request.route.name != route_name) for request in tried
    )
    if lacks_route and not is_refused and (reason := refusal(view, ingress)):
        yield reason
    findings = (
        Finding(text="; ".join(routes) or f"Ingress {name} has no rules"),
        *([hint] if hint else []),
        *warnings(view, obj, ignored=[PORT_TAKEN]),  # the event outlives the conflict
    )
    yield requests.summary(tried, f"is served at {listed(map(str, addresses))}", findings)


def closures(view: View, ingress: Ingress) -> Iterator[Explanation]:
    """Explain requests that are rejected because a restriction cannot be enforced."""
    for problem in ingresses.closures(ingress):
        fix = Fix("correct or remove that path or annotation", label("Ingress", ingress.name))
        yield wrong("answers 503", quoted("unsupported-setting", problem), fix)
    if ingresses.is_behind_traefik(ingress, cluster_of(view)):
        conflict = conflicts.BEHIND_TRAEFIK
        yield wrong("answers 503", quoted("add-on-conflict", conflict.problem), conflict.remedy)


def _beside_traefik(view: View, ingress: Ingress) -> Iterator[Explanation]:
    """Note an Ingress that bypasses Traefik, although its author did not choose the built-in proxies."""
    if ingresses.is_behind_traefik(ingress, cluster_of(view)):
        return
    document = view.get(INGRESS, ingress.namespace, ingress.name)  # a view lacks managedFields
    if document is not None and (conflict := conflicts.of_served_ingress(document, addons.ingress_rule(view))):
        yield note("bypasses Traefik", quoted("add-on-conflict", conflict.problem), conflict.remedy)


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


def _basic_auth(view: View, ingress: Ingress) -> Iterator[Explanation]:
    """Explain a basic authentication Secret that is missing, or lacks the key `auth`."""
    namespace = ingress.namespace
    name = ingresses.unusable_password_secret(ingress, cluster_of(view))
    if name and view.is_missing("Secret", namespace, name):
        template = "steer create secret generic {} --from-file auth=HTPASSWD_FILE"
        cause = Cause(
            "not-found",
            "{object}, which its annotation auth-secret names, does not exist in namespace {namespace}",
            object=Ref("Secret", namespace, name),
            namespace=namespace,
        )
        yield wrong("answers 503", cause, advise("create it", template, name, namespace=namespace))
    elif name:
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
    obj = Ingress.from_dict(ingress)
    server = ingresses.server_of(obj, cluster_of(view))
    if server is Server.BUILT_IN:
        return
    chosen = class_of(obj)
    controllers = ingresses.controllers(cluster_of(view))
    rule = ingresses.rule_for(obj, cluster_of(view))
    is_unclaimed = not chosen and not obj.status.load_balancer.ingress and rule.is_switched_off(obj)
    if server is Server.SWITCHED_OFF or is_unclaimed:
        conflict = conflicts.of_unserved_ingress(rule.switch)
        cause = quoted("left-to-add-on", conflict.problem)
        if server is Server.SWITCHED_OFF:
            yield wrong("is not served", cause, conflict.remedy)
        else:  # the add-on may serve it without writing an address
            yield replace(note("may not be served", cause, conflict.remedy), undecided=True)
        return
    if server is Server.HIDDEN:
        cause = Cause(
            "hidden",
            "no controller of its class {name} has given it one, and you may not list IngressClasses",
            name=chosen,
        )
        yield replace(note("has no address", cause), undecided=True)
        return
    if server is not Server.NOBODY and not chosen:
        cause = Cause(
            "ingress-class-foreign", "it has no class, and the built-in proxies leave it to another controller"
        )
    elif server is not Server.NOBODY:
        cause = Cause(
            "ingress-class-foreign",
            "its class {name} belongs to {controller}, not to the built-in one",
            name=chosen,
            controller=f"the controller {controllers[chosen]}" if chosen in controllers else "another controller",
        )
    elif chosen:
        cause = Cause("ingress-class-not-found", "its class {name} does not exist", name=chosen)
    else:
        cause = Cause("no-ingress-class", "it has no ingressClassName, and the cluster has other Ingress controllers")
    if server is Server.OTHER:
        yield Explanation(grade=Grade.PAST, state="has an address, and was not checked", cause=cause, undecided=True)
        return
    builtin_classes = [name for name, controller in controllers.items() if controller == BUILT_IN_CONTROLLER] or sorted(
        ADOPTED
    )
    remedy: Remedy = f"check that a controller for it is running, or set ingressClassName: {builtin_classes[0]}"
    if obj.spec.ingress_class_name and (meant := spelling.meant(chosen, {*controllers, *ADOPTED})):
        patch = {"spec": {"ingressClassName": meant}}
        remedy = Fix(f"change ingressClassName to {meant}", label("Ingress", obj.name), patch)
    if server is Server.NOBODY:
        yield wrong("is not served", cause, remedy)
    else:
        yield replace(note("may not be served", cause, remedy), undecided=True)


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
    secure = {host for entry in spec.get("tls") or () for host in entry.get("hosts") or ()}
    ports = entry_points(metadata.get("annotations") or {})
    urls = (
        requests.sample_url("https", host, 443, path)
        if ports.https and (host in secure or not ports.http)
        else requests.sample_url("http", host, 80, path)
        for host, path, _ in ingress_backends(spec)
    )
    return list(dict.fromkeys(filter(None, urls)))
