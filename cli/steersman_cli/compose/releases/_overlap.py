"""The objects that let the containers of two releases work side by side, until one release is complete. Pure."""

from __future__ import annotations

import copy
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final, TypeVar

from steersman.document import Document
from steersman_cli.compose.conversion import _binds
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE
from steersman_cli.compose.conversion._isolation import NETWORK
from steersman_cli.compose.releases._contents import selects
from steersman_common.annotations import DNS_ALIASES
from steersman_common.network.virtualaddresses import ADDRESS_OF

T = TypeVar("T")

_PEER_FIELDS: Final = {"ingress": "from", "egress": "to"}  # by direction
_BRIDGE_PREFIX: Final = "network-bridge."  # no network's own policy has a dot in its name
_NAME_LISTS: Final = (DNS_ALIASES, ADDRESS_OF)  # annotations of a Service


def policy(old: Document | None, new: Document) -> Document:
    """Return a NetworkPolicy that allows what either version allows."""
    if old is None or old["spec"] == new["spec"]:
        return new
    spec = copy.deepcopy(new["spec"])
    for direction in _PEER_FIELDS.keys() & spec.keys():
        spec[direction] = _union(old["spec"].get(direction, ()), spec[direction])
    # The expressions exempt pods from an internal network's confinement.
    if expressions := _union(*(each["spec"]["podSelector"].get("matchExpressions", ()) for each in (old, new))):
        spec["podSelector"]["matchExpressions"] = expressions
    return new | {"spec": spec}


def service(old: Document | None, new: Document, running: Sequence[Document], workload: Document) -> Document:
    """Return a Service with the names and ports of both versions. A load balancer gets no new port yet.

    `running` are the templates of the service's containers, and `workload` replaces them. A named target port leads
    to the right number in each container. It works only if all of them have the name.
    """
    widened = copy.deepcopy(new)
    old = old or new
    if keeps_client_address(new) and not keeps_client_address(old):  # Serves 0.9.0: every node answers until the switch
        del widened["spec"]["externalTrafficPolicy"]
    for annotation in _NAME_LISTS:
        lists = [each["metadata"].get("annotations", {}).get(annotation) for each in (old, new)]
        if any(lists):
            names = _union(*(names.split(",") for names in lists if names))
            widened["metadata"].setdefault("annotations", {})[annotation] = ",".join(names)
    old_ports, new_ports = ports_of(old), ports_of(new)
    ports = dict(old_ports) if is_balancer(new) else old_ports | new_ports
    before = [_named_ports(template) for template in running]
    after = _named_ports(workload["spec"]["template"])
    has_overlap = workload["spec"].get("strategy", {}).get("type") == "RollingUpdate"
    for key, port in ports.items():
        old_target = old_ports.get(key, port).get("targetPort", key[0])
        new_target = new_ports.get(key, port).get("targetPort", key[0])
        if new_target in after and all(new_target in names for names in before):
            target = new_target
        elif key in new_ports and not (key in old_ports and has_overlap):
            target = after.get(new_target, new_target)
        else:
            target = next((names[old_target] for names in (*before, after) if old_target in names), old_target)
        if "targetPort" in port or target != key[0]:
            ports[key] = port | {"targetPort": target}
    if ports:
        widened["spec"]["ports"] = list(ports.values())
    return new if _is_equivalent(widened, new) else widened


def is_balancer(document: Document) -> bool:
    return bool(document["spec"].get("type") == "LoadBalancer")


def keeps_client_address(document: Document) -> bool:
    return bool(document["spec"].get("externalTrafficPolicy") == "Local")


def ports_of(document: Document) -> dict[tuple[int, str], Document]:
    """Return a Service's ports by number and protocol."""
    return {(port["port"], port.get("protocol", "TCP")): port for port in document["spec"].get("ports", ())}


def bridges(policies: Iterable[Document], old: Mapping[str, Document], new: Mapping[str, Document]) -> list[Document]:
    """Return the policies that connect services across a change of their networks.

    `old` and `new` are pod templates by service. If two services share a network in either, any container of one may
    reach any container of the other, whichever networks each is on at the moment.
    """
    movers = {name for name in old.keys() & new.keys() if _networks(old[name]) != _networks(new[name])}
    if not movers:
        return []
    documents = []
    for original in policies:
        for name in sorted(old.keys() | new.keys()):
            peers = _neighbours(name, old) | _neighbours(name, new)
            peers = peers if name in movers else peers & movers
            if peers and any(name in templates and selects(original, templates[name]) for templates in (old, new)):
                documents += _bridge(original, name, peers)
    return documents


def is_bridge(document: Document) -> bool:
    return bool(document["metadata"]["name"].startswith(_BRIDGE_PREFIX))


def _bridge(original: Document, name: str, peers: Collection[str]) -> list[Document]:
    """Allow more for those containers of one service that a policy isolates."""
    labels = {PROJECT: original["metadata"]["labels"][PROJECT]}
    peer = {"podSelector": {"matchLabels": labels, "matchExpressions": [_is_service(sorted(peers))]}}
    spec = original["spec"]
    rules = {direction: [{field: [peer]}] for direction, field in _PEER_FIELDS.items() if spec.get(direction)}
    if not rules:
        return []
    expressions = [*spec["podSelector"].get("matchExpressions", ()), _is_service([name])]
    selector = spec["podSelector"] | {"matchExpressions": expressions}
    bridge_name = f"{_BRIDGE_PREFIX}{_binds.digest(original['metadata']['name'])}-{_binds.digest(name)}"
    metadata = {"name": bridge_name, "namespace": original["metadata"]["namespace"], "labels": labels}
    bridge_spec = {"podSelector": selector, "policyTypes": [direction.title() for direction in rules], **rules}
    return [original | {"metadata": metadata, "spec": bridge_spec}]


def _is_service(names: list[str]) -> Document:
    return {"key": SERVICE, "operator": "In", "values": names}


def _networks(template: Document) -> set[str]:
    return {label for label in template["metadata"]["labels"] if label.startswith(NETWORK)}


def _neighbours(name: str, templates: Mapping[str, Document]) -> set[str]:
    if name not in templates:
        return set()
    networks = _networks(templates[name])
    return {other for other, template in templates.items() if networks & _networks(template)}


def _named_ports(template: Document) -> dict[str, int]:
    ports = template["spec"]["containers"][0].get("ports") or ()
    return {port["name"]: port["containerPort"] for port in ports if "name" in port}


def _is_equivalent(first: Document, second: Document) -> bool:
    """Whether two Services differ at most in the order of their ports."""
    first_spec, second_spec = (each["spec"] | {"ports": ports_of(each)} for each in (first, second))
    return bool(first_spec == second_spec and first["metadata"] == second["metadata"])


def _union(first: Iterable[T], second: Iterable[T] = ()) -> list[T]:
    items = list(first)
    return [*items, *(item for item in second if item not in items)]
