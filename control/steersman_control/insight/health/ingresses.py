"""Judges an Ingress: its class, its backends, the Secrets that it names, and its address."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import Final

from steersman.types import Event, Secret, Service
from steersman.types.ingress import Ingress, IngressClass, IngressServiceBackend
from steersman_common.components import conflicts, switches
from steersman_common.components.ingressclass import Rule, class_of
from steersman_common.network import nodebalancer
from steersman_common.network.ingressevents import HOST_CONFLICT
from steersman_control.ingress import traefik
from steersman_control.ingress.acme.awaited import is_automatic
from steersman_control.ingress.ingresses import translate
from steersman_control.ingress.nginx.values import PREFIX
from steersman_control.ingress.restrictions import REJECTED
from steersman_control.ingress.takenports import STATUS_ERROR, ports_used_by
from steersman_control.insight.health import certificates, foreignsettings, policies
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.result import HEALTHY, Health, Reason, unknown, waiting, worst, wrong
from steersman_control.insight.health.services import of_backend, port_of
from steersman_control.insight.ref import Ref

PROXIES: Final = Ref(Service.KIND, *nodebalancer.PROXY_SERVICE.split("/"))


class Server(Enum):
    """Who serves an Ingress."""

    BUILT_IN = auto()
    OTHER = auto()  # another controller has given it an address
    UNCONFIRMED = auto()  # not every controller writes an address, or has an IngressClass
    HIDDEN = auto()  # it has no address, and the reader may not list the classes
    SWITCHED_OFF = auto()  # the built-in proxies leave it to an add-on, which does not serve it
    NOBODY = auto()


def of_ingress(ingress: Ingress, cluster: Cluster) -> Health:
    return worst(part for part in _parts(ingress, cluster) if part != HEALTHY)


def _parts(ingress: Ingress, cluster: Cluster) -> Iterator[Health]:
    server = server_of(ingress, cluster)
    yield _of_server(ingress, server)
    for backend in _backends(ingress):
        yield of_backend(ingress.namespace, backend.name, str(backend.port), cluster)
        service = cluster.objects.get(Service, ingress.namespace, backend.name)
        if service is not None and server is Server.BUILT_IN:
            yield _of_access(service, str(backend.port), cluster)
    yield from (fault.health for fault in tls_faults(ingress, cluster))
    if server is not Server.BUILT_IN:
        return
    for problem in closures(ingress):
        yield wrong(Reason.UNSUPPORTED, problem)
    if is_behind_traefik(ingress, cluster):
        yield wrong(Reason.UNSUPPORTED, conflicts.BEHIND_TRAEFIK.problem)
    if name := unusable_password_secret(ingress, cluster):
        yield wrong(Reason.NOT_SERVED, f"Secret {name} does not exist, or has no key auth")
    for port in taken_ports(ingress):
        if port in ports_used_by(ingress):
            yield wrong(Reason.NOT_SERVED, f"a Service has taken port {port}, and gets the requests")
    if event := whole_refusal(ingress, cluster):
        yield wrong(Reason.NOT_SERVED, event.message)
    elif not ingress.status.load_balancer.ingress:
        yield waiting(Reason.PROGRESSING, "it has no address yet")


def closures(ingress: Ingress) -> list[str]:
    """Return why requests are rejected for a restriction that cannot be enforced, from the Ingress alone."""
    if not any(key.startswith(PREFIX) for key in ingress.metadata.annotations):
        return []
    return [problem for problem in translate(ingress).problems if REJECTED in problem]


def is_behind_traefik(ingress: Ingress, cluster: Cluster) -> bool:
    return switches.short_uid(ingress.uid) in cluster.shared(_behind_traefik)


def _behind_traefik(cluster: Cluster) -> frozenset[str]:
    settings = cluster.ingress_switch() if foreignsettings.is_assumed(cluster) else foreignsettings.settings(cluster)
    return switches.read(switches.INGRESS, settings).closed


def whole_refusal(ingress: Ingress, cluster: Cluster) -> Event | None:
    """Return the conflict that has cost an Ingress all its rules, and so its address.

    The event alone shows nothing, because it outlives the conflict.
    """
    return None if ingress.status.load_balancer.ingress else cluster.last_event(ingress, (HOST_CONFLICT,))


def tls_faults(ingress: Ingress, cluster: Cluster) -> list[certificates.Fault]:
    names = [entry.secret_name for entry in ingress.spec.tls if entry.secret_name]
    faults = certificates.faults(ingress, names, cluster)
    # An automatic certificate is missing if the cluster has no CA. The default certificate is then intended.
    return [fault for fault in faults if fault.case is not certificates.Case.MISSING or not is_automatic(ingress)]


def controllers(cluster: Cluster) -> dict[str, str]:
    """Return the controller of each IngressClass."""
    return {entry.name: entry.spec.controller for entry in cluster.objects.list(IngressClass)}


def rule_for(ingress: Ingress, cluster: Cluster) -> Rule:
    """An Ingress of a built-in class does not depend on kube-system, so a change there need not judge it again."""
    rule = Rule(cluster.shared(controllers))
    if rule.names_our_class(ingress):
        return rule
    settings = foreignsettings.settings(cluster)
    # With an address, it may be served under a class that this reader cannot see either.
    if foreignsettings.is_assumed(cluster) and not ingress.status.load_balancer.ingress:
        settings = {**settings, **cluster.ingress_switch()}
    return Rule.of(rule.controllers, settings)


def server_of(ingress: Ingress, cluster: Cluster) -> Server:
    known = cluster.shared(controllers)
    name = class_of(ingress)
    rule = rule_for(ingress, cluster)
    if rule.serves(ingress):
        return Server.BUILT_IN
    if rule.is_switched_off(ingress) and not rule.switch.installed and rule.switch.detection is not None:
        return Server.SWITCHED_OFF  # an address in its status is left over
    has_address = _has_foreign_address(ingress, cluster)
    if not cluster.objects.may_list(IngressClass, ""):
        return Server.OTHER if has_address else Server.HIDDEN
    if name in known:
        return Server.OTHER if has_address else Server.UNCONFIRMED
    if not ingress.spec.ingress_class_name and (has_address or rule.switch.installed):
        return Server.UNCONFIRMED
    return Server.SWITCHED_OFF if rule.is_switched_off(ingress) else Server.NOBODY


def _has_foreign_address(ingress: Ingress, cluster: Cluster) -> bool:
    """An Ingress keeps the address of the built-in proxies when its class changes."""
    proxies = cluster.objects.get(Service, PROXIES.namespace, PROXIES.name)
    built_in = {entry.ip for entry in proxies.status.load_balancer.ingress} if proxies is not None else set()
    return any(entry.hostname or entry.ip not in built_in for entry in ingress.status.load_balancer.ingress)


def _of_server(ingress: Ingress, server: Server) -> Health:
    name = class_of(ingress)
    match server:
        case Server.UNCONFIRMED:
            return unknown(Reason.NO_STATUS, "nothing shows whether another controller serves it")
        case Server.HIDDEN:
            return unknown(Reason.FORBIDDEN, "it has no address, and you may not list IngressClasses")
        case Server.SWITCHED_OFF:
            return wrong(Reason.NOT_SERVED, "the built-in proxies leave it to an add-on, which does not serve it")
        case Server.NOBODY:
            return wrong(Reason.NOT_SERVED, f"its class {name} does not exist" if name else "it has no class")
    return HEALTHY


def _backends(ingress: Ingress) -> list[IngressServiceBackend]:
    backends = [ingress.spec.default_backend]
    for rule in ingress.spec.rules:
        if rule.http is not None:
            backends += [path.backend for path in rule.http.paths]
    return list(dict.fromkeys(backend.service for backend in backends if backend and backend.service))


def _of_access(service: Service, port_name: str, cluster: Cluster) -> Health:
    """Judge whether the built-in proxies may send requests to a Service."""
    if finding := traefik.restriction(service):
        return wrong(Reason.UNSUPPORTED, f"Service {service.name}'s {finding.problem}", Ref.of(service))
    port = port_of(service, port_name)
    if port is not None and (blocking := policies.blocking_proxies(service, port, cluster)):
        return wrong(Reason.BLOCKED, f"NetworkPolicy {blocking[0]} does not admit the other nodes' proxies")
    return HEALTHY


def unusable_password_secret(ingress: Ingress, cluster: Cluster) -> str:
    """Return the name of a Secret for basic authentication that is missing or lacks the key `auth`, or else ""."""
    annotations = ingress.metadata.annotations
    name = annotations.get(f"{PREFIX}auth-secret", "").removeprefix(f"{ingress.namespace}/")
    if annotations.get(f"{PREFIX}auth-type") != "basic" or not name or "/" in name:
        return ""
    secret = cluster.objects.get(Secret, ingress.namespace, name)
    if secret is None:
        return name if cluster.objects.is_missing(Secret, ingress.namespace, name) else ""
    is_map = annotations.get(f"{PREFIX}auth-secret-type") == "auth-map"
    return "" if is_map or "auth" in secret.data else name


def taken_ports(ingress: Ingress) -> dict[int, list[str]]:
    """Return the ports whose visitors go to a Service, each with the Ingress's addresses at which they do."""
    taken: dict[int, list[str]] = {}
    for entry in ingress.status.load_balancer.ingress:
        for port in entry.ports:
            if port.error == STATUS_ERROR:
                taken.setdefault(port.port, []).append(entry.ip)
    return taken
