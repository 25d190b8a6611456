"""Compares the `x-kubernetes-*` extensions of two OpenAPI documents, of version 2 or 3."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from tests.integration.served import Rest

PREFIX: Final = "x-kubernetes-"
GVK: Final = "x-kubernetes-group-version-kind"
# Kubernetes registers these in every group, so their kinds depend on the groups that a server has.
IN_EVERY_GROUP: Final = (
    "io.k8s.apimachinery.pkg.apis.meta.v1.DeleteOptions",
    "io.k8s.apimachinery.pkg.apis.meta.v1.WatchEvent",
)
EXPECTED: Final = (
    r"\.SelfSubjectReview: .*v1beta1",  # Steersman still serves this version
    # Kubernetes 1.34 declares a list type for these fields, which are not lists.
    r"\.(Status/details|CertificateSigningRequestSpec/request|CertificateSigningRequestStatus/certificate): ",
)

Json = Mapping[str, Any]


def definitions_of(document: Json) -> Json:
    definitions: Json = document["definitions"] if "definitions" in document else document["components"]["schemas"]
    return definitions


def extensions(document: Json) -> dict[str, dict[str, Any]]:
    """Return the extensions of every definition, field and operation, by its location."""
    nodes = [node for name, schema in definitions_of(document).items() for node in _schema_nodes(name, schema)]
    for path, item in document.get("paths", {}).items():
        nodes += [(f"{method} {path}", operation) for method, operation in item.items() if method != "parameters"]
    by_location = {}
    for location, node in nodes:
        by_location[location] = {key: value for key, value in node.items() if key.startswith(PREFIX)}
        if location in IN_EVERY_GROUP:
            by_location[location].pop(GVK, None)
    return by_location


def _schema_nodes(location: str, schema: Json) -> Iterator[tuple[str, Json]]:
    yield location, schema
    for name, field in schema.get("properties", {}).items():
        yield from _schema_nodes(f"{location}/{name}", field)
    for keyword in ("items", "additionalProperties"):
        if isinstance(schema.get(keyword), dict):
            yield from _schema_nodes(f"{location}/*", schema[keyword])


def differences(expected: Json, actual: Json) -> list[str]:
    """Describe each location that both documents have, with other extensions."""
    theirs, ours = extensions(expected), extensions(actual)
    shared = sorted(theirs.keys() & ours.keys())
    return [
        f"{location}: {theirs[location]} != {ours[location]}"
        for location in shared
        if theirs[location] != ours[location]
    ]


def missing(expected: Json, actual: Json) -> list[str]:
    """Return the locations that have extensions in `expected`, and that `actual` lacks."""
    ours = extensions(actual)
    return sorted(location for location, values in extensions(expected).items() if values and location not in ours)


async def compare_servers(member: Rest, kubernetes: Rest) -> list[str]:
    """Compare version 2, and version 3 of every group and version that Kubernetes serves."""
    groups = (await kubernetes.get("/openapi/v3")).json["paths"]
    problems = []
    for path in ("v2", *(f"v3/{group}" for group in groups if re.fullmatch(r"api/v1|apis/[^/]+/[^/]+", group))):
        expected, actual = [(await server.get(f"/openapi/{path}")).json for server in (kubernetes, member)]
        problems += [f"OpenAPI {path} {difference}" for difference in differences(expected, actual)]
        problems += [f"OpenAPI {path} {location}: only Kubernetes" for location in missing(expected, actual)]
    return [problem for problem in problems if not re.search("|".join(EXPECTED), problem)]
