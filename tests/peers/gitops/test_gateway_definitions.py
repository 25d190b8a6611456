"""The Gateway controller works with the published Gateway API definitions, which come from their Go module.

Each release is installed after the previous one was deleted, as a tool that prunes would do it.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from steersman import Client
from steersman.document import Document
from steersman.testing import Cluster, local_cluster
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP
from tests.support.patience import wait_until

pytestmark = [pytest.mark.release, pytest.mark.needs("go")]

RELEASES = ("v1.0.0", "v1.1.0", "v1.2.1", "v1.3.0", "v1.4.1", "v1.5.1", "v1.6.3")
BUNDLES = [(release, channel) for release in RELEASES for channel in ("standard", "experimental")]

BACKEND = {"name": "web", "namespace": "backends", "port": 80}
LISTENERS = [
    {"name": "http", "port": 80, "protocol": "HTTP"},
    {"name": "tls", "port": 443, "protocol": "TLS", "tls": {"mode": "Passthrough"}},
    {"name": "tcp", "port": 5432, "protocol": "TCP"},
    {"name": "udp", "port": 5353, "protocol": "UDP"},
]
ROUTES = {
    "HTTPRoute": {"hostnames": ["http.example"]},
    "GRPCRoute": {"hostnames": ["grpc.example"]},
    "TLSRoute": {"hostnames": ["tls.example"]},
    "TCPRoute": {},
    "UDPRoute": {},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with local_cluster() as cluster:
        cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "backends"}})
        service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web", "namespace": "backends"}}
        cluster.client.create(service | {"spec": {"ports": [{"port": 80}]}})
        yield cluster


def published(release: str, channel: str, directory: Path) -> list[Document]:
    command = ("go", "mod", "download", "-json", f"sigs.k8s.io/gateway-api@{release}")
    module = json.loads(subprocess.run(command, cwd=directory, capture_output=True, check=True).stdout)
    files = sorted(Path(module["Dir"], "config/crd", channel).glob(f"{GROUP}_*.yaml"))
    documents = [document for file in files for document in yaml.load_all(file.read_bytes(), yaml.CSafeLoader)]
    return [document for document in documents if document and document["kind"] == "CustomResourceDefinition"]


def served_versions(client: Client) -> dict[str, str]:
    """Return the preferred apiVersion of each Gateway API kind."""
    return {
        kind.kind: kind.api_version for kind in reversed(client.kinds()) if kind.api_version.startswith(f"{GROUP}/")
    }


def reinstall(client: Client, definitions: list[Document]) -> dict[str, str]:
    for kind in client.kinds():
        if served_versions(client).get(kind.kind) == kind.api_version:
            client.delete("customresourcedefinitions", f"{kind.plural}.{GROUP}")
    wait_until(lambda: not served_versions(client), "the definitions are deleted")
    for definition in definitions:
        client.create(definition)
    wait_until(lambda: len(served_versions(client)) == len(definitions), "the definitions are served")
    return served_versions(client)


def true_conditions(status: Document) -> set[str]:
    """Return the types of the true conditions of a status, or of this controller's entries in it."""
    entries = [
        entry for entry in status.get("parents", status.get("ancestors", ())) if entry["controllerName"] == CONTROLLER
    ]
    conditions = [condition for entry in entries or [status] for condition in entry.get("conditions", ())]
    return {condition["type"] for condition in conditions if condition["status"] == "True"}


@pytest.mark.parametrize(("release", "channel"), BUNDLES)
def test_every_kind_gets_its_status(cluster: Cluster, release: str, channel: str, tmp_path: Path) -> None:
    client = cluster.client
    versions = reinstall(client, published(release, channel, tmp_path))
    created: list[tuple[Document, set[str]]] = []

    def create(kind: str, spec: Document, conditions: set[str], namespace: str = "default") -> None:
        metadata = {"name": "shop", "namespace": namespace}
        document = {"apiVersion": versions[kind], "kind": kind, "metadata": metadata, "spec": spec}
        created.append((client.create(document), conditions))

    routes = {kind: spec for kind, spec in ROUTES.items() if kind in versions}
    sources = [{"group": GROUP, "kind": kind, "namespace": "default"} for kind in routes]
    create("ReferenceGrant", {"from": sources, "to": [{"group": "", "kind": "Service"}]}, set(), "backends")
    create("Gateway", {"gatewayClassName": "steersman", "listeners": LISTENERS}, {"Accepted", "Programmed"})
    for kind, spec in routes.items():
        attached = {"parentRefs": [{"name": "shop"}], "rules": [{"backendRefs": [BACKEND]}]}
        create(kind, spec | attached, {"Accepted", "ResolvedRefs"})
    if versions.get("BackendTLSPolicy", f"{GROUP}/v1alpha2") != f"{GROUP}/v1alpha2":
        target = {"group": "", "kind": "Service", "name": "web"}
        validation = {"hostname": "web.example", "wellKnownCACertificates": "System"}
        create("BackendTLSPolicy", {"targetRefs": [target], "validation": validation}, {"Accepted"}, "backends")

    def status(document: Document) -> Document:
        return client.get(document["kind"], "shop", document["metadata"]["namespace"]).get("status", {})

    for document, conditions in created:
        wait_until(lambda: true_conditions(status(document)) >= conditions, lambda: f"{status(document)}")  # noqa: B023
    wait_until(lambda: "Accepted" in true_conditions(client.get("gatewayclasses", "steersman")["status"]), "the class")
    uids = {document["metadata"]["uid"] for document, _ in created}
    warnings = client.list("events", None, fields="type=Warning")
    assert [event["message"] for event in warnings if event["involvedObject"]["uid"] in uids] == []
