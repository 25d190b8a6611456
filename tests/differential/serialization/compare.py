"""Compares a member's JSON with a real kube-apiserver's.

First, the extensions in their OpenAPI documents are compared.
Next, both servers get the same requests for an example of every kind. Then skeletons are written directly into
Kubernetes' etcd, which needs no valid objects and therefore reaches every struct.
`python -m tests.differential record-empty-fields` rewrites empty-fields.json.
"""

from __future__ import annotations

import asyncio
import base64
import json
import re
from collections.abc import Iterator
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import aiohttp

from steersman_control.registry import REGISTRY, Resource
from steersman_control.registry.managedfields.fieldset import paths
from tests.differential.serialization import openapi
from tests.differential.serialization.skeletons import (
    EMPTY,
    RECORDED,
    added_by_steersman,
    added_fields,
    differing_fields,
    skeletons,
)
from tests.differential.servers import ETCD, apiserver_beside
from tests.integration.conformance.conftest import MERGE, TABLE
from tests.integration.served import InProcessCluster, Rest
from tests.support.kinds import EXAMPLES, example_of, path_of

METADATA = "application/json;as=PartialObjectMetadataList;v=v1;g=meta.k8s.io"
REPORTER = {"reportingInstance": "a", "action": "Bind", "reason": "Bound", "eventTime": "2026-01-01T00:00:00.000000Z"}
VERSION = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
FURTHER_EXAMPLES: dict[tuple[str, str], dict[str, Any]] = {
    ("v1", "events"): {"involvedObject": {"namespace": "default"}},
    ("events.k8s.io/v1", "events"): {**REPORTER, "reportingController": "a", "type": "Normal"},
    ("apiextensions.k8s.io/v1", "customresourcedefinitions"): {
        "spec": {"group": "x.test", "scope": "Cluster", "names": {"plural": "as", "kind": "A"}, "versions": [VERSION]}
    },
    ("apiregistration.k8s.io/v1", "apiservices"): {
        "spec": {"group": "y.test", "version": "v1", "groupPriorityMinimum": 1, "versionPriority": 1}
    },
}
NAMES = {"ipaddresses": "192.0.2.1", "customresourcedefinitions": "as.x.test", "apiservices": "v1.y.test"}
# Keys whose content depends on controllers, which only the member runs, or on the version of Kubernetes.
IGNORED = ("managedFields", "annotations", "finalizers", "cells", "columnDefinitions", "details")
EXPECTED = (
    r"\.status\.\w+: only Steersman",  # written by a controller
    r"csinodes .*\.status: |resourceslices .*\.devices: ",  # Kubernetes has changed since 1.34
    r"Steersman sends \[\], and Kubernetes null",  # empty-list-instead-of-null in accepted.toml
    r"daemonsets \.metadata\.annotations\S*: owned only in Kubernetes",  # creator-owns-daemonset-generation there
    r"statefulsets .*\.rollingUpdate\.maxUnavailable: owned only in Kubernetes",  # statefulset-max-unavailable-default there
)


async def responses(rest: Rest, path: str, body: dict[str, Any]) -> dict[str, Any]:
    """Create an object, and read it in every way."""
    name = body["metadata"]["name"]
    selected = f"{path}?fieldSelector=metadata.name={name}"
    answers = {"create": await rest.made(path, body)}
    answers["get"] = (await rest.get(f"{path}/{name}")).json
    answers["list"] = (await rest.get(selected)).json
    answers["table"] = (await rest.get(f"{selected}&includeObject=Object", Accept=TABLE)).json
    answers["metadata"] = (await rest.get(selected, Accept=METADATA)).json
    async with rest.watch(f"{selected}&watch=1") as watch:
        answers["watch"] = await watch.next() or {}
    patch = {"metadata": {"labels": {"a": "b"}}}
    patched = await rest.ask("PATCH", f"{path}/{name}", patch, Content_Type=MERGE)
    if patched.status == 200:  # Kubernetes refuses to patch the ControllerRevision example
        answers["patch"] = patched.json
    answers["deletecollection"] = (await rest.ask("DELETE", f"{selected}&dryRun=All")).json
    return answers


def differences(ours: Any, theirs: Any, path: str) -> Iterator[str]:
    """Yield the empty fields, and the `kind` and `apiVersion` fields, that only one server sends."""
    if isinstance(ours, list) and isinstance(theirs, list):
        for our_item, their_item in zip(ours, theirs, strict=False):
            yield from differences(our_item, their_item, f"{path}[]")
    elif isinstance(ours, dict) and isinstance(theirs, dict):
        for name in sorted((ours.keys() | theirs.keys()).difference(IGNORED)):
            if name in ours and name in theirs:
                yield from differences(ours[name], theirs[name], f"{path}.{name}")
            elif (value := ours.get(name, theirs.get(name))) in EMPTY or name in ("kind", "apiVersion"):
                yield f"{path}.{name}: only {'Steersman' if name in ours else 'Kubernetes'} sends {json.dumps(value)}"
    elif ours in EMPTY and theirs in EMPTY and ours != theirs:
        yield f"{path}: Steersman sends {json.dumps(ours)}, and Kubernetes {json.dumps(theirs)}"


async def etcd(session: aiohttp.ClientSession, method: str, **fields: bytes) -> Any:
    encoded = {name: base64.b64encode(value).decode() for name, value in fields.items()}
    async with session.post(f"{ETCD}/v3/kv/{method}", json=encoded, raise_for_status=True) as response:
        return await response.json()


async def added_by_kubernetes(rest: Rest, resource: Resource, path: str, name: str) -> dict[str, Any]:
    """Replace an object in etcd with each skeleton of its kind, and return the fields that Kubernetes adds."""
    stored = (await etcd(rest.session, "range", key=b"/registry/", range_end=b"/registry0"))["kvs"]
    (key,) = (key for kv in stored if (key := base64.b64decode(kv["key"])).endswith(f"/{name}".encode()))
    added: dict[str, Any] = {}
    for skeleton in skeletons(resource, name):
        await etcd(rest.session, "put", key=key, value=json.dumps(skeleton).encode())
        answer = await rest.get(f"{path}/{name}")
        assert answer.status == 200, answer.body
        added.update(added_fields(resource.schema, skeleton, answer.json))
    await etcd(rest.session, "deleterange", key=key)
    return added


def owned_fields(document):
    return {path for entry in document["metadata"].get("managedFields", ()) for path in paths(entry["fieldsV1"])}


async def compare(directory: Path, *, record: bool) -> list[str]:
    problems: list[str] = []
    ours: dict[str, Any] = {}
    theirs: dict[str, Any] = {}
    async with InProcessCluster(directory, 1) as cluster, apiserver_beside(cluster) as real:
        member = cluster.rest()
        await member.until("/api/v1/namespaces/default/serviceaccounts/default", lambda answer: answer.status == 200)
        problems += await openapi.compare_servers(member, real)
        for index, (version, plural) in enumerate(EXAMPLES | FURTHER_EXAMPLES):
            resource = REGISTRY.find(api_version=version, name=plural)
            path = path_of({"namespaced": resource.namespaced}, "default", version, plural)
            if (await real.get(path)).status == 404:
                print(f"{version} {plural}: not served by this Kubernetes")
                continue
            name = NAMES.get(plural, f"example-{index}")
            body = {
                **(FURTHER_EXAMPLES.get((version, plural)) or example_of(version, plural)),
                "metadata": {"name": name},
            }
            answers = await responses(member, path, body), await responses(real, path, body)
            if "patch" not in answers[0]:
                problems.append(f"{version} {plural}: Steersman refuses to add a label")
            problems += differences(*answers, f"{version} {plural} ")
            mine, expected = (owned_fields(answer["create"]) for answer in answers)
            problems += (f"{version} {plural} {field}: owned only in Steersman" for field in sorted(mine - expected))
            problems += (f"{version} {plural} {field}: owned only in Kubernetes" for field in sorted(expected - mine))
            if resource.group == "flowcontrol.apiserver.k8s.io":
                continue  # kube-apiserver uses these objects itself, and crashes on an invalid one
            ours |= added_by_steersman(resource)
            theirs |= await added_by_kubernetes(real, resource, path, name)
    empty = {field: value for field, value in sorted(theirs.items()) if value in EMPTY}  # the others are defaults
    if record:
        RECORDED.write_text(json.dumps(empty, indent=0) + "\n")
    problems = [problem for problem in problems if not re.search("|".join(EXPECTED), problem)]
    ours = {field: value for field, value in ours.items() if field in empty or (field not in theirs and value in EMPTY)}
    return problems + differing_fields(ours, empty)


def run(*, record: bool = False) -> list[str]:
    """Return the differences. Call this in a closed network."""
    with TemporaryDirectory() as directory:
        return asyncio.run(compare(Path(directory), record=record))
