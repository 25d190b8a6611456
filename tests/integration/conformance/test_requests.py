"""What clients may ask, and in which words they are refused: options of lists, forms of answers, writes at once.

Source: test/integration/apiserver of Kubernetes.
"""

from __future__ import annotations

import asyncio
import itertools
from typing import Any
from urllib.parse import quote

import pytest
import yaml

from tests.integration.conformance.conftest import JSON_PATCH, MERGE, STRATEGIC, TABLE, Api, template, unstarted_pod
from tests.integration.conformance.custom import define, drop
from tests.integration.served import InProcessCluster

NO_TOKEN = "none-of-ours"


def refusal(limit: int, token: str, revision: str, match: str, forgotten: str) -> str:
    """The error for a list with these options; empty if it succeeds."""
    if match and not revision:
        return "resourceVersionMatch is forbidden unless resourceVersion is provided"
    if match and token:
        return "resourceVersionMatch is forbidden when continue is provided"
    if match not in ("", "Exact", "NotOlderThan"):
        return "supported values"
    if match == "Exact" and revision == "0":
        return 'resourceVersionMatch "exact" is forbidden for resourceVersion "0"'
    if revision == "invalid":
        return "Invalid value"
    if token == NO_TOKEN:
        return "continue key is not valid"
    if token and revision not in ("", "0"):
        return "specifying resource version is not allowed when using continue"
    if revision == forgotten and (match == "Exact" or (limit and not match)):
        return "The resourceVersion for the provided list is too old"
    return ""


async def test_options_of_lists_go_together_or_not(api: Api, cluster: InProcessCluster, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/podtemplates"
    forgotten = ""
    for number in range(10):
        made = await api.post(path, {"metadata": {"name": f"t{number}"}, "template": template()})
        forgotten = forgotten or made["metadata"]["resourceVersion"]
    store = cluster.members[0].store
    store._applied.state.compact(store.revision)
    token = (await api.get(f"{path}?limit=6"))["metadata"]["continue"]
    cases = itertools.product(
        (0, 6),
        ("", token, NO_TOKEN),
        ("", "0", forgotten, "invalid"),
        ("", "NotOlderThan", "Exact", "Other"),
    )
    for limit, goes_on, revision, match in cases:
        query = f"limit={limit}&continue={quote(goes_on)}&resourceVersion={revision}&resourceVersionMatch={match}"
        answer = await api.rest.get(f"{path}?{query}")
        expected = refusal(limit, goes_on, revision, match, forgotten)
        if expected:
            assert expected in answer.message, query
        else:
            assert answer.status == 200, (query, answer.body)
            assert len(answer.json["items"]) == (4 if goes_on else limit or 10)


async def test_every_answer_is_its_callers_alone(api: Api) -> None:
    for path in ("/", "/healthz", "/version", "/openapi/v2", "/api", "/apis/apps/v1", "/api/v1/namespaces", "/none"):
        assert "private" in (await api.rest.get(path)).headers["Cache-Control"]


@pytest.mark.parametrize(
    ("path", "accept", "expected"),
    [
        ("/api/", "application/yaml", "application/yaml"),
        ("/apis", "application/yaml", "application/yaml"),
        ("/api/v1", "application/json, application/yaml", "application/json"),
        ("/api/", "application", ""),
        ("/api/v1/namespaces", "application/json;g=meta.k8s.io;v=v1", ""),
        ("/api/v1/namespaces", "application/json;as=Service;g=;v=v1", ""),
        ("/api/v1/namespaces?watch=1", "application/yaml", ""),
    ],
)
async def test_an_answer_has_a_form_that_was_asked_for(api: Api, path: str, accept: str, expected: str) -> None:
    answer = await api.rest.get(path, Accept=accept)
    if expected:
        assert answer.headers["Content-Type"] == expected
    else:
        assert yaml.safe_load(answer.body)["reason"] == "NotAcceptable"  # YAML where that was asked for


async def test_a_watched_table_sends_its_columns_once(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    await api.post(path, {"metadata": {"name": "s"}, "spec": {"ports": [{"port": 80}]}})
    for include, kind in (("", "PartialObjectMetadata"), ("Object", "Service"), ("None", None)):
        query = f"?watch=1&fieldSelector=metadata.name=s&includeObject={include}"
        async with api.rest.watch(path + query, Accept=TABLE) as watch:
            await api.patch(f"{path}/s", {"metadata": {"annotations": {"seen": include or "Metadata"}}})
            for columns in (7, 0):
                event = await watch.next()
                assert event is not None
                table = event["object"]
                assert len(table["columnDefinitions"] or ()) == columns
                assert len(table["rows"][0]["cells"]) == 7
                assert (table["rows"][0].get("object") or {}).get("kind") == kind
    for query in ("", "watch=1&"):
        status = await api.get(f"{path}?{query}includeObject=Some", 400, Accept=TABLE)
        assert "must be 'Metadata', 'Object', 'None', or empty" in status["message"]


async def test_a_scale_has_a_table_and_a_selector(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/replicationcontrollers"
    spec = {"replicas": 0, "selector": {"app": "x"}, "template": template(app="x")}
    await api.post(path, {"metadata": {"name": "rc"}, "spec": spec})
    assert (await api.get(f"{path}/rc/scale"))["status"]["selector"] == "app=x"
    assert (await api.get(f"{path}/rc/scale", Accept=TABLE))["rows"][0]["cells"][0] == "rc"


async def test_an_owner_given_twice_is_kept_once(api: Api, namespace: str) -> None:
    open_kind = await define(api, {"type": "object", "x-kubernetes-preserve-unknown-fields": True})
    maps = f"/api/v1/namespaces/{namespace}/configmaps"
    owner = await api.post(maps, {"metadata": {"name": "owner"}})
    reference = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": owner["metadata"]["uid"]}
    for path, document in (
        (maps, {"apiVersion": "v1", "kind": "ConfigMap"}),
        (open_kind.path(namespace), {"apiVersion": open_kind.api_version, "kind": open_kind.kind}),
    ):
        body: Any = {**document, "metadata": {"name": "owned", "ownerReferences": [reference, reference]}}
        append = [{"op": "add", "path": "/metadata/ownerReferences/-", "value": reference}]
        made = await api.rest.ask("POST", path, body)
        body["metadata"]["resourceVersion"] = made.json["metadata"]["resourceVersion"]
        for answer in (
            made,
            await api.rest.ask("PUT", f"{path}/owned", body),
            await api.rest.ask("PATCH", f"{path}/owned", append, Content_Type=JSON_PATCH),
        ):
            assert answer.json["metadata"]["ownerReferences"] == [reference]
            assert ".metadata.ownerReferences contains duplicate entries" in answer.headers["Warning"]
    await drop(api, open_kind)


@pytest.mark.release
async def test_any_number_of_patches_at_once_succeed(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/secrets"
    await api.post(path, {"metadata": {"name": "s"}})
    numbers = range(50)
    bodies = [{"metadata": {"labels": {f"label-{number}": "x"}}} for number in numbers]
    await asyncio.gather(
        *(api.patch(f"{path}/s", body, STRATEGIC if n % 2 else MERGE) for n, body in enumerate(bodies))
    )
    assert len((await api.get(f"{path}/s"))["metadata"]["labels"]) == len(numbers)


async def test_an_eviction_that_only_tries_evicts_nobody(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    await api.post(path, unstarted_pod("p"))
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p", "namespace": namespace}}
    await api.post(f"{path}/p/eviction", {**eviction, "deleteOptions": {"dryRun": ["All"]}})
    await api.get(f"{path}/p")
    await api.post(f"{path}/p/eviction", {**eviction, "deleteOptions": {"dryRun": ["Some"]}}, 400)
    await api.post(f"{path}/p/eviction", eviction)
    await api.get(f"{path}/p", 404)


async def test_a_token_is_of_the_account_that_was_meant(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    account = await api.post(path, {"metadata": {"name": "a"}})
    made = await api.post(f"{path}/a/token", {})
    assert made["metadata"]["uid"] == account["metadata"]["uid"]
    status = await api.post(f"{path}/a/token", {"metadata": {"uid": "another"}}, 409)
    assert "does not match the UID of the service account" in status["message"]


async def test_an_event_is_what_happened(api: Api, namespace: str) -> None:
    path = f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    event = {
        "metadata": {"name": "e"},
        "regarding": {"kind": "Pod", "namespace": namespace, "name": "x"},
        "action": "Do",
        "reason": "Test",
        "type": "Normal",
        "eventTime": "2024-01-01T00:00:00.123456Z",
        "reportingController": "example.com/controller",
        "reportingInstance": "one",
    }
    await api.post(path, event)
    await api.patch(f"{path}/e", {"note": "another"}, expected=422)
    await api.patch(
        f"{path}/e", {"series": {"count": 1, "lastObservedTime": "2024-01-01T00:00:02.000000Z"}}, expected=422
    )
    await api.patch(f"{path}/e", {"series": {"count": 2, "lastObservedTime": "2024-01-01T00:00:02.000000Z"}})


async def test_revision_0_is_none(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    document: dict[str, Any] = {"metadata": {"name": "a", "resourceVersion": "0"}}
    await api.post(path, document)
    await api.put(f"{path}/a", {**document, "data": {"by": "put"}})
    assert (await api.patch(f"{path}/a", {**document, "data": {"by": "patch"}}))["data"] == {"by": "patch"}
    leases = f"/apis/coordination.k8s.io/v1/namespaces/{namespace}/leases"
    await api.post(leases, document)
    await api.put(f"{leases}/a", document, 422)


@pytest.mark.parametrize("path", ["healthz", "livez", "readyz"])
async def test_health_names_what_kubernetes_checks_after_a_start(api: Api, path: str) -> None:
    lines = (await api.rest.get(f"/{path}?verbose=1")).body.decode().splitlines()
    names = {line.removeprefix("[+]").removesuffix(" ok") for line in lines if line.startswith("[+]")}
    hooks = """
        start-kube-apiserver-admission-initializer generic-apiserver-start-informers start-apiextensions-informers
        start-apiextensions-controllers crd-informer-synced bootstrap-controller scheduling/bootstrap-system-priority-classes
        start-cluster-authentication-info-controller start-kube-aggregator-informers apiservice-registration-controller
        apiservice-status-available-controller kube-apiserver-autoregistration apiservice-openapi-controller
        start-apiserver-admission-initializer start-system-namespaces-controller start-service-ip-repair-controllers
        apiservice-status-local-available-controller apiservice-status-remote-available-controller storage-readiness
    """
    wanted = {"ping", "log", "etcd", "autoregister-completion", *(f"poststarthook/{hook}" for hook in hooks.split())}
    assert not wanted - names
    assert ("informer-sync" in names) == (path == "readyz")
