"""Reports where an object relies on a default of k3s that differs here.

The API cannot warn about these objects, because they are ordinary ones in any other cluster.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.document import Document, annotations_of
from steersman_cli.migration.inventory import CLAIM, name, namespace
from steersman_cli.migration.network import class_of, controller_here
from steersman_cli.migration.plan import Level, Plan
from steersman_common.backups.savedobjects import mappings
from steersman_common.foreign.values import TRAEFIK_CLASS, TRAEFIK_CONTROLLER, is_tls_port, traefik_options
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER

LOCAL_PATH: Final = "rancher.io/local-path"


def check_defaults(plan: Plan) -> None:
    _check_claims(plan)
    classes = plan.source.of_kind("IngressClass")
    traefik = {name(entry): entry for entry in classes if entry["spec"]["controller"] == TRAEFIK_CONTROLLER}
    for ingress in plan.of_kind("Ingress"):
        if controller_here(plan, ingress) != BUILT_IN_CONTROLLER:
            continue
        if class_of(ingress) == TRAEFIK_CLASS:
            for service in _tls_backends(plan, ingress):
                message = (
                    f"reaches the Service {service} with TLS. Unlike Traefik, the proxy does not verify its certificate"
                )
                plan.note(Level.WARNING, ingress, message)
        if not traefik or class_of(ingress) not in ("", *traefik):
            continue
        if class_of(ingress) != TRAEFIK_CLASS:
            situation = "gets"
        elif _is_default(traefik[TRAEFIK_CLASS]) and not _was_written(ingress, "ingressClassName"):
            situation = "has no class in its manifest. If it is created again, it gets"
        else:
            continue
        plan.note(
            Level.WARNING,
            ingress,
            f"{situation} Steersman's defaults, such as the redirect to HTTPS. To keep Traefik's defaults, set "
            f"ingressClassName: {TRAEFIK_CLASS}",
        )


def _check_claims(plan: Plan) -> None:
    for default in filter(_is_default, plan.source.of_kind("StorageClass")):
        if default["provisioner"] != LOCAL_PATH or _is_default(plan.target.find("StorageClass", name(default))):
            continue
        for claim in plan.of_kind(CLAIM):
            if claim["spec"].get("storageClassName") == name(default) and not _was_written(claim, "storageClassName"):
                plan.note(
                    Level.WARNING,
                    claim,
                    "has no class in its manifest. New claims from that manifest get this cluster's default class, "
                    f"which can stop a claim that outgrows its size. To prevent that, set storageClassName: {name(default)}",
                )


def _is_default(document: Document) -> bool:
    return any(key.endswith("/is-default-class") and value == "true" for key, value in annotations_of(document).items())


def _was_written(document: Document, field: str) -> bool:
    """Whether a field of the spec is as its author wrote it. A default from admission has no field manager."""
    managers = document["metadata"].get("managedFields")
    return field not in document["spec"] or any(f"f:{field}" in fields for fields in mappings(managers))


def _tls_backends(plan: Plan, ingress: Document) -> Iterator[str]:
    """Yield the Services that get TLS only because of their port. Those with an annotation have their own warning."""
    for backend in (entry["service"] for entry in mappings(ingress["spec"]) if "service" in entry):
        service = plan.source.find("Service", backend["name"], namespace(ingress))
        if not service or traefik_options(annotations_of(service)).get("service.serversscheme"):
            continue
        for port in service["spec"].get("ports", ()):
            is_used = port["port"] == backend["port"].get("number") or port.get("name", "") == backend["port"].get(
                "name"
            )
            if is_used and is_tls_port(port["port"], port.get("name", "")):
                yield name(service)
