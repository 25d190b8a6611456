"""Joins and splits the Ingress of a host, and combines its restrictions. Pure.

A host has one Ingress, so that one write restricts all its paths. Each service has a *share* of it among its parts: an
Ingress of the same name with only that service's paths, and with the restrictions of the whole host. So a release can
replace, keep or remove services one by one. An Ingress with the paths of several services belongs to the project.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion._claims import SERVICE

INGRESS_PREFIX: Final = "x-ports."  # followed by the host
PATH_SERVICES: Final = "compose.steersman.io/path-services"  # annotation of a joined Ingress: the service of each path
_NGINX: Final = "nginx.ingress.kubernetes.io/"
LOGIN_SECRET: Final = f"{_NGINX}auth-secret"
_ALLOW: Final = f"{_NGINX}allowlist-source-range"
_LOGIN_SETTINGS: Final = {f"{_NGINX}auth-type": "basic", f"{_NGINX}auth-secret-type": "auth-file"}


class Restrictions(NamedTuple):
    """Who may use a host. `allow` has address ranges, and `login` names a Secret."""

    allow: tuple[str, ...] = ()
    login: str | None = None

    def with_rest_of(self, other: Restrictions) -> Restrictions:
        """Keep these restrictions, and add what `other` restricts beyond them. Where the two contradict, these win."""
        return Restrictions(_common(self.allow, other.allow) or self.allow or other.allow, self.login or other.login)

    def __str__(self) -> str:
        limits = [f"only to {', '.join(self.allow)}"] if self.allow else []
        return ", ".join([*limits, *(["with a login"] if self.login else [])]) or "to everyone"


def _common(first: Iterable[str], second: Sequence[str]) -> tuple[str, ...]:
    """Return the ranges that both lists cover. Of two ranges that overlap, one contains the other."""
    common = set()
    for one in map(ipaddress.ip_network, first):
        for other in map(ipaddress.ip_network, second):
            if one.overlaps(other):
                common.add(str(one if one.prefixlen >= other.prefixlen else other))
    return tuple(sorted(common))


def restrictions_of(ingress: Document) -> Restrictions:
    annotations = ingress["metadata"].get("annotations", {})
    return Restrictions(tuple(filter(None, annotations.get(_ALLOW, "").split(","))), annotations.get(LOGIN_SECRET))


def restricted(ingress: Document, restrictions: Restrictions) -> Document:
    """Return an Ingress with exactly these restrictions."""
    replaced = (_ALLOW, LOGIN_SECRET, *_LOGIN_SETTINGS)
    annotations = {
        key: value for key, value in ingress["metadata"].get("annotations", {}).items() if key not in replaced
    }
    if restrictions.allow:
        annotations[_ALLOW] = ",".join(restrictions.allow)
    if restrictions.login:
        annotations |= _LOGIN_SETTINGS | {LOGIN_SECRET: restrictions.login}
    return ingress | {"metadata": ingress["metadata"] | {"annotations": annotations}}


def login_secrets(documents: Iterable[Document]) -> set[tuple[str, str]]:
    """Return the kind and name of each Secret that the Ingresses among some objects need."""
    logins = (restrictions_of(document).login for document in documents if document["kind"] == "Ingress")
    return {("Secret", login) for login in logins if login}


def host_of(ingress: Document) -> str:
    return str(ingress["metadata"]["name"]).removeprefix(INGRESS_PREFIX)


def secret_of(host: str) -> str:
    return f"{host}-tls"


def is_host(ingress: Document) -> bool:
    """Whether an Ingress of a project has the name and the marks that `x-ports` gives."""
    metadata = ingress["metadata"]
    has_services = SERVICE in metadata["labels"] or PATH_SERVICES in (metadata.get("annotations") or {})
    return has_services and bool(metadata["name"].startswith(INGRESS_PREFIX))


def routes(ingress: Document) -> list[tuple[str, Document]]:
    """Return each path of an Ingress that `up` has written, with its service."""
    paths = [path for rule in ingress["spec"].get("rules", ()) for path in rule.get("http", {}).get("paths", ())]
    if service := ingress["metadata"]["labels"].get(SERVICE):
        return [(service, path) for path in paths]
    return list(zip(ingress["metadata"]["annotations"].get(PATH_SERVICES, "").split(","), paths, strict=False))


def with_routes(ingress: Document, chosen: Iterable[tuple[str, Document]]) -> Document | None:
    """Return an Ingress with other `routes`, or None if there are none. Of two with one path, the later one wins."""
    by_path = {path["path"]: (service, path) for service, path in chosen}
    if not by_path:
        return None
    services, paths = zip(*(by_path[text] for text in sorted(by_path)), strict=True)
    metadata = ingress["metadata"]
    labels = {key: value for key, value in metadata["labels"].items() if key != SERVICE}
    annotations = {key: value for key, value in metadata.get("annotations", {}).items() if key != PATH_SERVICES}
    if len(set(services)) == 1:
        labels[SERVICE] = services[0]
    else:
        annotations[PATH_SERVICES] = ",".join(services)
    rule = ingress["spec"]["rules"][0] | {"http": {"paths": list(paths)}}
    return ingress | {
        "metadata": metadata | {"labels": labels, "annotations": annotations},
        "spec": ingress["spec"] | {"rules": [rule]},
    }


def joined(documents: Iterable[Document]) -> dict[str, Document]:
    """Join the shares among some objects, and return each host's Ingress by its name. No restriction is lost."""
    ingresses: dict[str, Document] = {}
    for share in documents:
        if share["kind"] != "Ingress":
            continue
        name = share["metadata"]["name"]
        earlier = ingresses.get(name, share)
        ingress = with_routes(share, [*routes(earlier), *routes(share)]) or share
        ingresses[name] = restricted(ingress, restrictions_of(share).with_rest_of(restrictions_of(earlier)))
    return ingresses


def with_joined(documents: Sequence[Document]) -> list[Document]:
    """Return some objects with the shares of each host joined, after the Services that they lead to."""
    return [*(document for document in documents if document["kind"] != "Ingress"), *joined(documents).values()]


def urls(ingress: Document) -> list[tuple[str, str]]:
    """Return the service and the URL of each path."""
    host = ingress["metadata"]["name"].removeprefix(INGRESS_PREFIX)
    return [(service, f"https://{host}{path.get('path', '').rstrip('/')}") for service, path in routes(ingress)]
