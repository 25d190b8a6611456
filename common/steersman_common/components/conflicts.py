"""Describes the objects that a built-in component shares with an add-on, or leaves to one that is missing.

`steer doctor`, `steer why` and admission use the same words.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from steersman.document import Document
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman_common.components import services
from steersman_common.components.evidence import KUBE_VIP
from steersman_common.components.ingressclass import CLASS, Rule, has_class_by_default
from steersman_common.components.switches import DISABLED, Switch, short_uid
from steersman_common.foreign.fields import TRAEFIK_LABEL
from steersman_common.network import nodebalancer

DISABLE_INGRESS: Final = "steer cluster components --disable traefik"
ENABLE_INGRESS: Final = "steer cluster components --enable traefik"
DISABLE_BALANCER: Final = "steer cluster components --disable servicelb"
ENABLE_BALANCER: Final = "steer cluster components --enable servicelb"


class Conflict(NamedTuple):
    """A problem, in which "it" is the object, and how to solve it."""

    problem: str
    remedy: str

    @property
    def message(self) -> str:
        return f"{self.problem}: {self.remedy}"


BEHIND_TRAEFIK: Final = Conflict(
    "Traefik has middlewares on an entry point, which the built-in proxies would bypass, so requests are rejected",
    f"to give it to Traefik, run `{DISABLE_INGRESS} --hand-over`. To serve it without them, set ingressClassName: "
    f"{CLASS} in its manifest, or run `{ENABLE_INGRESS}`",
)


def of_served_ingress(document: Document, rule: Rule) -> Conflict | None:
    """Describe an Ingress that the proxies serve beside Traefik, although it did not ask for them."""
    ingress = Ingress.from_dict(document)
    if rule.serves(ingress) and short_uid(ingress.uid) in rule.switch.closed:
        return BEHIND_TRAEFIK
    if not rule.switch.installed or not rule.serves(ingress):
        return None
    if rule.names_our_class(ingress) and (rule.switch.choice or not has_class_by_default(document)):
        return None  # its author or the cluster's owner has decided
    return Conflict(
        f"the built-in proxies serve it, without the middlewares of {rule.switch.installed}",
        f"to hand it over, run `{DISABLE_INGRESS}`. To keep it here, set ingressClassName: {CLASS} in its manifest",
    )


def of_unserved_ingress(switch: Switch) -> Conflict:
    """Describe an Ingress that `Rule.is_switched_off`."""
    other = f"give it a class that {switch.installed} serves" if switch.installed else "install your Ingress controller"
    return Conflict(
        f"the built-in proxies do not serve it, because {_reason(switch)}",
        f"{other}, or set ingressClassName: {CLASS}. To serve all such Ingresses, run `{ENABLE_INGRESS}`",
    )


def of_served_service(service: Service, switch: Switch) -> Conflict | None:
    """Describe a Service that a built-in load balancer has kept beside an add-on, if it still serves it."""
    if not switch.installed or not switch.keeps(service.uid):
        return None
    return Conflict(
        f"the built-in load balancer still serves it, although {switch.installed} is installed",
        f"to hand it over, run `{DISABLE_BALANCER}`. To keep the built-in one, run `{ENABLE_BALANCER}`",
    )


def of_blocked_traefik(service: Service, rule: Rule, ingresses: Iterable[Document]) -> Conflict | None:
    """Describe Traefik's Service if the proxies have its web ports on the nodes."""
    condition = nodebalancer.condition_of(service)
    if not rule.switch.installed or condition is None or condition.reason != nodebalancer.PORT_CONFLICT:
        return None
    if not any(map(TRAEFIK_LABEL.fullmatch, map("=".join, service.spec.selector.items()))):
        return None
    served_ports = {port.port for entry in service.status.load_balancer.ingress for port in entry.ports}
    missing_ports = {port.port for port in service.spec.ports} - served_ports
    holders = [ingress.key for ingress in map(Ingress.from_dict, ingresses) if rule.serves(ingress)]
    if not holders or missing_ports.isdisjoint((80, 443)):
        return None
    return Conflict(
        f"Traefik cannot have ports 80 and 443, because the built-in proxies serve Ingress {', '.join(holders)} there",
        f"run `{DISABLE_INGRESS}`, and give Traefik's class to each Ingress that remains",
    )


def of_pending_service(service: Service, switch: Switch) -> Conflict | None:
    """Describe a Service without an address, if the switch or kube-vip is the reason."""
    if service.key == nodebalancer.PROXY_SERVICE:
        return None  # the proxies also listen at the nodes' addresses
    own_class = f"recreate the Service with loadBalancerClass {services.CLASS}"
    if services.is_claimed_by_kube_vip(service, switch):
        return Conflict(
            f"it is left to {KUBE_VIP}, which would take a node off the network if it got that node's address",
            f"request an address with the annotation kube-vip.io/loadbalancerIPs, or {own_class}. "
            "`steer cluster components` shows how kube-vip was recognized",
        )
    if not services.is_switched_off(service, switch):
        return None
    other = f"check the address pools and the log of {switch.installed}" if switch.installed else "install yours"
    return Conflict(
        f"the built-in load balancer does not serve it, because {_reason(switch)}",
        f"{other}, or {own_class}. To serve all such Services, run `{ENABLE_BALANCER}`",
    )


def _reason(switch: Switch) -> str:
    """Say why a component takes no new objects."""
    if switch.choice == DISABLED or switch.detection is None:
        return "the cluster's owner has disabled that"
    return f"{switch.detection.project} {'is' if switch.installed else 'was'} installed"
