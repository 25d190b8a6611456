"""A user's program that does one task with one library: `sdk_program.py LIBRARY TASK NAMESPACE MANIFEST`.

It prints the name of each object that it has handled.
"""
# mypy: allow-untyped-calls
# ruff: noqa: PLC0415 - the imports are measured

from __future__ import annotations

import itertools
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import Any


def steersman(task: str, namespace: str, manifest: Path) -> Iterable[Any]:
    from steersman import Client
    from steersman.models import Deployment

    client = Client.connect()
    client.namespace = namespace
    if task == "apply":
        client.apply(manifest, check=True)
    deployments = list(client.list(Deployment, namespace))
    if task == "get":
        return [client.get(Deployment, deployment.metadata.name) for deployment in deployments]
    if task == "watch":
        return (event.object for event in itertools.islice(client.watch(Deployment, namespace), len(deployments)))
    return deployments


def lightkube(task: str, namespace: str, manifest: Path) -> Iterable[Any]:
    from lightkube import Client, codecs
    from lightkube.resources.apps_v1 import Deployment

    client = Client(namespace=namespace, field_manager="lightkube")
    if task == "apply":
        for document in codecs.load_all_yaml(manifest.read_text()):
            client.apply(document)
    deployments: list[Any] = list(client.list(Deployment))
    if task == "get":
        return [client.get(Deployment, deployment.metadata.name) for deployment in deployments]
    if task == "watch":
        return (deployment for _, deployment in itertools.islice(client.watch(Deployment), len(deployments)))
    return deployments


if __name__ == "__main__":
    library = {"steersman": steersman, "lightkube": lightkube}[sys.argv[1]]
    for handled in library(sys.argv[2], sys.argv[3], Path(sys.argv[4])):
        print(handled.metadata.name)
