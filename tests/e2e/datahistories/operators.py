"""A small database operator that keeps its primary in its status, as CloudNativePG does.

A `Database` owns one claim for each instance. If the status names no primary, the operator promotes the first instance.
Replication then overwrites the other instances, so a lost status costs the rows that only the former primary had.
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from steersman import ApiError, Client
from steersman.document import Document

GROUP = "histories.example.com"
DATABASES = f"databases.{GROUP}"
POLL_S = 0.01
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": DATABASES},
    "spec": {
        "group": GROUP,
        "scope": "Namespaced",
        "names": {"kind": "Database", "plural": "databases"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "subresources": {"status": {}},
                "schema": {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}},
            }
        ],
    },
}


def database(name: str) -> Document:
    return {"apiVersion": f"{GROUP}/v1", "kind": "Database", "metadata": {"name": name}, "spec": {"instances": 2}}


def owner_reference(owner: Document) -> Document:
    names = {key: owner["metadata"][key] for key in ("name", "uid")}
    return {"apiVersion": owner["apiVersion"], "kind": owner["kind"], "controller": True, **names}


def primary_of(client: Client, namespace: str, name: str) -> str:
    return client.get(DATABASES, name, namespace).get("status", {}).get("primary", "")


def promote(client: Client, namespace: str, name: str, instance: str) -> None:
    client.patch(DATABASES, name, {"status": {"primary": instance}}, namespace, format="merge", subresource="status")


def reconcile(client: Client, namespace: str, name: str) -> None:
    """Raises ApiError. The claims are read first, so a status that was written before their owner is never missed."""
    claims = [claim["metadata"] for claim in client.list("persistentvolumeclaims", namespace)]
    resource = client.get(DATABASES, name, namespace)
    owned = [
        claim["name"]
        for claim in claims
        if any(owner["uid"] == resource["metadata"]["uid"] for owner in claim.get("ownerReferences", ()))
    ]
    if owned and not resource.get("status", {}).get("primary"):
        promote(client, namespace, name, min(owned))


@contextmanager
def running(client: Client, namespace: str, name: str) -> Iterator[None]:
    """Reconcile a database during the block, and once more after it."""
    stopping = threading.Event()

    def run() -> None:
        is_last = False
        while not is_last:
            is_last = stopping.wait(POLL_S)
            with suppress(ApiError):
                reconcile(client, namespace, name)

    (thread := threading.Thread(target=run)).start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()
