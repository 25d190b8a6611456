"""A real member refuses input over a limit, sets aside what no limit catches, and keeps answering."""

from __future__ import annotations

import http.client
import json
import os
import signal
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest

from tests.integration import processes
from tests.integration.fuzz.conftest import RestMember
from tests.integration.fuzz.parsers import field
from tests.support.objects import pod
from tests.support.patience import wait_until

PODS = "/api/v1/namespaces/default/pods"
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
INGRESSES = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
STATEFUL_SETS = "/apis/apps/v1/namespaces/default/statefulsets"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
JSON = "application/json"
BACKEND = {"service": {"name": "s", "port": {"number": 80}}}


def send(member: RestMember, method: str, path: str, body: Any, media: str = JSON) -> tuple[int, str]:
    data = body if isinstance(body, bytes) else json.dumps(body, separators=(",", ":")).encode()
    status, answer = member.ask(method, path, data, {"Content-Type": media})
    return status, answer.decode()


def ingress(paths: list[str], hosts: int = 0) -> dict[str, Any]:
    http = {"paths": [{"path": path, "pathType": "ImplementationSpecific", "backend": BACKEND} for path in paths]}
    metadata = {"name": "a", "annotations": {"nginx.ingress.kubernetes.io/use-regex": "true"}}
    return {"metadata": metadata, "spec": {"rules": [{"http": http}, *({"host": f"h{n}.test"} for n in range(hosts))]}}


def definition(name: str, spec: dict[str, Any]) -> dict[str, Any]:
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
    }
    names = {"plural": f"{name}s", "kind": name.title()}
    return {
        "metadata": {"name": f"{name}s.x.test"},
        "spec": {"group": "x.test", "scope": "Cluster", "names": names, "versions": [version]},
    }


def stateful_set(name: str, replicas: int) -> dict[str, Any]:
    template = {"metadata": {"labels": {"app": name}}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    spec = {"replicas": replicas, "selector": {"matchLabels": {"app": name}}, "template": template}
    return {
        "metadata": {"name": name},
        "spec": {**spec, "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}]},
    }


def exists(member: RestMember, path: str) -> bool:
    return member.ask("GET", path)[0] == 200


PATTERNS = {f"p{n}": {"type": "string", "pattern": rf"{n}\pL{{200}}"} for n in range(300)}
PROTOBUF_POD = b"k8s\0" + field(1, field(1, b"v1") + field(2, b"Pod")) + field(2, field(2, field(99, b"") * 500_000))
LONG_RULES = {"type": "object", "x-kubernetes-validations": [{"rule": "true" + " " * 10_000}] * 30}
LONG_KEY = b'{"' + b"x" * 1_000_000 + b'":[' + b'{"a":1,"a":1},' * 15_000 + b"1]}"
REFUSALS = {
    "CEL text": (DEFINITIONS, definition("a", LONG_RULES), JSON, 422, "total 300120 characters"),
    "a long key": (f"{CONFIG_MAPS}?fieldValidation=Strict", LONG_KEY, JSON, 400, "strict decoding error"),
    "300,000 containers": (PODS, pod(containers=[{}] * 300_000), JSON, 413, "more than 200000 fields"),
    "30,000 containers": (PODS, pod(containers=[{}] * 30_000), JSON, 413, "'containers' has 30000 objects"),
    "1,000 invalid containers": (PODS, pod(containers=[{}] * 1_000), JSON, 422, "only the first 100 errors"),
    "protobuf fields": (PODS, PROTOBUF_POD, "application/vnd.kubernetes.protobuf", 413, "more than 200000 fields"),
    "nested YAML": (CONFIG_MAPS, b"- " * 200_000 + b"a", "application/yaml", 400, "nested too deep"),
    "large expressions": (INGRESSES, ingress([rf"/{n}\pL{{200}}" for n in range(300)]), JSON, 403, "is too large"),
    "many expressions": (INGRESSES, ingress([rf"/{n}\pL{{5}}" for n in range(300)]), JSON, 403, "200000 instructions"),
    "paths times hosts": (INGRESSES, ingress([f"/{n}" for n in range(200)], 200), JSON, 403, "40200 routes"),
    "patterns": (DEFINITIONS, definition("a", {"type": "object", "properties": PATTERNS}), JSON, 422, "instructions"),
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("case", REFUSALS)
def test_input_over_a_limit_gets_a_short_refusal(member: RestMember, case: str) -> None:
    path, body, media, code, words = REFUSALS[case]
    status, answer = send(member, "POST", path, body, media)
    assert (status, words in answer) == (code, True), answer[:500]
    assert len(answer) < 500_000


def test_an_ingress_with_a_thousand_ordinary_expressions_is_accepted(member: RestMember) -> None:
    paths = [f"/api/v{n}/[^/]+/items(/|$)(.*)" for n in range(1000)]
    assert send(member, "POST", f"{INGRESSES}?dryRun=All", ingress(paths))[0] == 201


def test_a_patch_cannot_nest_an_object_without_end(member: RestMember) -> None:
    assert send(member, "POST", CONFIG_MAPS, {"metadata": {"name": "nested"}})[0] == 201
    deepen = [
        {"op": "add", "path": "/y", "value": {}},
        {"op": "move", "from": "/x", "path": "/y/a"},
        {"op": "move", "from": "/y", "path": "/x"},
    ]
    patch = [{"op": "add", "path": "/x", "value": {}}, *deepen * 3000]
    status, answer = send(member, "PATCH", f"{CONFIG_MAPS}/nested", patch, "application/json-patch+json")
    assert (status, "too deep" in answer) == (400, True)


def test_a_stateful_set_of_two_billion_begins_with_its_first_pod(member: RestMember) -> None:
    assert send(member, "POST", STATEFUL_SETS, stateful_set("huge", 2_000_000_000))[0] == 201
    wait_until(lambda: exists(member, f"{PODS}/huge-0"), member.process.text)
    assert member.ask("DELETE", f"{STATEFUL_SETS}/huge")[0] == 200


def test_defaults_that_multiply_are_refused_and_stored_objects_stay_deletable(member: RestMember) -> None:
    def schema(**default: str) -> dict[str, Any]:
        return {"type": "array", "items": {"type": "object", "properties": {"d": {"type": "string", **default}}}}

    def widget(name: str) -> dict[str, Any]:
        metadata = {"name": name, "finalizers": ["x.test/hold"]}
        return {"apiVersion": "x.test/v1", "kind": "Widget", "metadata": metadata, "spec": [{}] * 1000}

    widgets, merge = "/apis/x.test/v1/widgets", "application/merge-patch+json"
    assert send(member, "POST", DEFINITIONS, definition("widget", schema()))[0] == 201
    wait_until(lambda: exists(member, widgets), member.process.text)
    assert send(member, "POST", widgets, widget("old"))[0] == 201
    changed = definition("widget", schema(default="x" * 10_000))
    assert send(member, "PATCH", f"{DEFINITIONS}/widgets.x.test", changed, merge)[0] == 200
    wait_until(
        lambda: "after defaulting" in send(member, "POST", f"{widgets}?dryRun=All", widget("new"))[1],
        member.process.text,
    )
    assert member.get(f"{widgets}/old")["spec"] == [{}] * 1000
    assert member.ask("DELETE", f"{widgets}/old")[0] == 200
    assert send(member, "PATCH", f"{widgets}/old", {"metadata": {"finalizers": None}}, merge)[0] == 200
    assert not exists(member, f"{widgets}/old")


def test_the_metrics_of_a_custom_kind_go_with_its_definition(member: RestMember) -> None:
    def metrics() -> bytes:
        return member.ask("GET", "/metrics")[1]

    assert send(member, "POST", DEFINITIONS, definition("gadget", {"type": "object"}))[0] == 201
    wait_until(lambda: exists(member, "/apis/x.test/v1/gadgets"), member.process.text)
    assert b"gadgets" in metrics()
    assert member.ask("DELETE", f"{DEFINITIONS}/gadgets.x.test")[0] == 200
    wait_until(lambda: b"gadgets" not in metrics(), member.process.text)
    assert b'resource="customresourcedefinitions"' in metrics()


def _run_with_faults(*arguments: Any) -> None:
    """Be a member whose StatefulSet controller has two faults that no limit covers."""
    from steersman_control.controllers.workloads import statefulset
    from steersman_control.watchdog import WATCHDOG

    def reconcile(view: statefulset.View, now: Any) -> Any:
        if view.stateful_set.name == "kills":
            os.kill(os.getpid(), signal.SIGKILL)
        while view.stateful_set.name == "stalls":
            pass
        return statefulset.reconcile(view, now)

    WATCHDOG._stall_s = 0.5
    statefulset.StatefulSetController.reconcile = staticmethod(reconcile)  # type: ignore[assignment]
    processes._run(*arguments)


@pytest.mark.release
def test_objects_that_kill_or_stall_the_member_are_set_aside_and_can_be_deleted(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def set_aside() -> set[str]:
        events = member.get("/api/v1/namespaces/default/events?fieldSelector=reason%3DSetAside")["items"]
        return {event["involvedObject"]["name"] for event in events}

    monkeypatch.setattr(processes, "_run", _run_with_faults)
    member = RestMember(tmp_path)
    try:
        wait_until(member.ready, member.process.text)
        for name in ("innocent", "stalls"):
            assert send(member, "POST", STATEFUL_SETS, stateful_set(name, 1))[0] == 201
        wait_until(lambda: set_aside() == {"stalls"}, member.process.text)
        with suppress(OSError, http.client.HTTPException):  # the member may die before it answers
            send(member, "POST", STATEFUL_SETS, stateful_set("kills", 1))
        for _ in range(2):
            wait_until(lambda: not member.process.runs, member.process.text)
            member.process.start()
        wait_until(member.ready, member.process.text)
        wait_until(lambda: set_aside() == {"stalls", "kills"}, member.process.text)
        assert member.ask("DELETE", f"{PODS}/innocent-0")[0] == 200
        wait_until(lambda: exists(member, f"{PODS}/innocent-0"), member.process.text)
        for name in ("kills", "stalls"):
            assert member.ask("DELETE", f"{STATEFUL_SETS}/{name}")[0] == 200
            assert not exists(member, f"{STATEFUL_SETS}/{name}")
    finally:
        member.stop()
