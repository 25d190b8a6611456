"""A small cluster written down as documents, to ask why of it."""

from __future__ import annotations

import datetime as dt
from textwrap import dedent
from typing import Any

import msgspec
import yaml

from steersman.answers import Answer
from steersman.clock import nanoseconds, rfc3339
from steersman.document import Document
from steersman_control.insight.undo import effects
from steersman_control.insight.why.answer import questions
from steersman_control.insight.why.cluster.inspector import Inspector
from steersman_control.insight.why.cluster.source import StateSource
from steersman_control.insight.why.cluster.view import View
from steersman_control.registry import REGISTRY, Resource
from steersman_control.store.history import History
from steersman_control.store.index import Index
from steersman_control.store.interface import Cause, Delete, Put, Txn
from steersman_control.store.mvcc import Mvcc
from tests.support import objects
from tests.unit.control.insight.why.agents import Agents
from tests.unit.control.insight.why.agreement import WithoutHistory, disagreements

START = dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC)
ALICE = "user:alice"


class Scene:
    """Documents are stored as they are, at the current time, each by somebody."""

    def __init__(self) -> None:
        self.now = START
        self.forbidden: set[str] = set()  # resources that the caller may not see
        self.forbidden_namespaces: set[str] = set()  # "" stands for all namespaces at once, and for the cluster scope
        self.agents = Agents()
        self.usage: dict[str, Document] = {}  # by claim name: its metrics
        self.logs: dict[Any, list[str]] = {}  # by pod name, or by pod, container and `previous`
        self._state = Mvcc()
        self._index = Index(self._state.get, self._state.keys)
        self._count = 0
        self._compared = 0, START
        self.put("{kind: Namespace, apiVersion: v1, metadata: {name: default}}", "bootstrap")

    def later(self, seconds: float) -> None:
        self.now += dt.timedelta(seconds=seconds)

    def put(self, text: str | Document, actor: str = ALICE, cause: int = 0) -> int:
        """Store what YAML says; returns the revision of the last document."""
        documents = yaml.safe_load_all(dedent(text)) if isinstance(text, str) else [text]
        for document in documents:
            resource = REGISTRY.find(api_version=document["apiVersion"], kind=document["kind"])
            metadata = document["metadata"]
            if resource.namespaced:
                metadata.setdefault("namespace", "default")
            old = self.get(resource, metadata["name"], metadata.get("namespace", ""))
            self._count += 1
            uid = old["metadata"]["uid"] if old else f"uid-{metadata['name']}-{self._count}"
            metadata.setdefault("uid", uid)
            created = old["metadata"]["creationTimestamp"] if old else rfc3339(self.now)
            metadata.setdefault("creationTimestamp", created)
            metadata["resourceVersion"] = str(self._state.revision + 1)
            self._write(Put(self._key(resource, document), msgspec.json.encode(document)), actor, cause)
        return self._state.revision

    def change(self, kind: str, name: str, actor: str = ALICE, cause: int = 0, **parts: Any) -> int:
        """Replace top-level fields of an object, and merge metadata."""
        resource = REGISTRY.find(kind=kind)
        document = self.get(resource, name, "default" if resource.namespaced else "")
        assert document is not None
        metadata = {**document["metadata"], **parts.pop("metadata", {})}
        return self.put({**document, **parts, "metadata": metadata}, actor, cause)

    def delete(self, kind: str, name: str, actor: str = ALICE, cause: int = 0, namespace: str = "default") -> int:
        resource = REGISTRY.find(kind=kind)
        self._write(Delete(resource.key(namespace if resource.namespaced else "", name)), actor, cause)
        return self._state.revision

    def event(
        self,
        kind: str,
        name: str,
        reason: str,
        message: str,
        *,
        container: str = "",
        warning: bool = True,
        **details: str,
    ) -> None:
        """Record an event about an object."""
        resource = REGISTRY.find(kind=kind)
        about = self.get(resource, name, "default" if resource.namespaced else "")
        assert about is not None
        reference = {"kind": kind, "name": name, "namespace": "default", "uid": about["metadata"]["uid"]}
        if kind == "Node":
            reference["uid"] = name  # as an agent writes it
        if container:
            reference["fieldPath"] = f"spec.containers{{{container}}}"
        self._count += 1
        self.put(
            {
                "apiVersion": "v1",
                "kind": "Event",
                "metadata": {
                    "name": f"{name}.{nanoseconds(self.now) + self._count:016x}",
                    "annotations": {f"steersman.io/{key}": value for key, value in details.items()},
                },
                "involvedObject": reference,
                "reason": reason,
                "message": message,
                "type": "Warning" if warning else "Normal",
                "firstTimestamp": rfc3339(self.now),
                "lastTimestamp": rfc3339(self.now),
                "count": 1,
            },
            "node:node-1",
        )

    def get(self, resource: Resource, name: str, namespace: str) -> Document | None:
        kv = self._state.get(resource.key(namespace, name))
        return msgspec.json.decode(kv.value) if kv is not None else None

    def _source(self, kind: type[StateSource]) -> StateSource:
        def may(_verb: str, resource: Resource, namespace: str, _name: str) -> bool:
            return resource.plural not in self.forbidden and namespace not in self.forbidden_namespaces

        return kind(History(self._state), self._index, may, self._state.revision, lambda: self._state.revision)

    def view(self) -> View:
        source = self._source(StateSource)
        view = View(source, REGISTRY, self.now, lambda _namespace, name: self.usage.get(name), Inspector(self.agents))
        view.read_log = lambda _, log: self.logs.get((log.pod, log.container, log.previous), self.logs.get(log.pod))
        view.undo_effects = lambda revision: effects.of_undo(view, revision)
        return view

    def why(self, kind: str, name: str, namespace: str = "default", **options: Any) -> Answer:
        """Ask a question. Each scene is also a test that, from its objects alone, every answer has health's state."""
        if self._compared != (self._state.revision, self.now):
            self._compared = self._state.revision, self.now
            assert list(disagreements(View(self._source(WithoutHistory), REGISTRY, self.now))) == []
        resource = REGISTRY.find(kind=kind)
        return questions.answer(self.view(), resource, namespace if resource.namespaced else "", name, **options)

    def _key(self, resource: Resource, document: Document) -> str:
        return resource.key(document["metadata"].get("namespace", ""), document["metadata"]["name"])

    def _write(self, op: Put | Delete, actor: str, cause: int) -> None:
        self._state.apply(Txn((op,), Cause(cause, actor)), int(self.now.timestamp() * 1000))
        self._index.mark(op.key)


def node(name: str = "node-1", cpu: str = "2", memory: str = "4Gi", *, ready: bool = True, **spec: Any) -> Document:
    """A node, ready unless specified otherwise."""
    condition = {
        "type": "Ready",
        "status": "True" if ready else "Unknown",
        "reason": "KubeletReady" if ready else "NodeStatusUnknown",
        "message": "" if ready else "Kubelet stopped posting node status.",
        "lastTransitionTime": rfc3339(START),
    }
    amounts = {"cpu": cpu, "memory": memory, "pods": "110", "ephemeral-storage": "10Gi"}
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name, "labels": {"kubernetes.io/hostname": name, **spec.pop("labels", {})}},
        "spec": spec,
        "status": {"allocatable": amounts, "capacity": amounts, "conditions": [condition]},
    }


def pod(
    name: str = "web", state: Document | None = None, on: str = "node-1", *, ready: bool = False, **more: Any
) -> Document:
    """A pod with one container, c. `state` is the container's status beside its name; `more` goes into its spec, but
    for `container`, `labels`, `owner` and `status`.
    """
    container = {"name": "c", "image": "nginx:1.27", **more.pop("container", {})}
    status: Document = {"phase": "Running" if ready or (state or {}).get("state", {}).get("running") else "Pending"}
    if not on:
        status["conditions"] = [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]
    else:
        since = {"lastTransitionTime": rfc3339(START)}
        status["conditions"] = [{"type": "Ready", "status": "True" if ready else "False", **since}]
        running = {"state": {"running": {"startedAt": rfc3339(START)}}} if ready else {}
        status["containerStatuses"] = [{"name": "c", "ready": ready, "restartCount": 0, **running, **(state or {})}]
    status |= more.pop("status", {})
    more = {"labels": {}, "schedulerName": "default-scheduler", **more}
    return objects.pod(name, node=on or None, container=container, status=status, **more)


def waiting(reason: str, message: str = "") -> Document:
    return {"state": {"waiting": {"reason": reason, "message": message}}}


def crashed(code: int, reason: str = "Error", message: str = "") -> Document:
    """The status of a container that keeps crashing."""
    ended = {"exitCode": code, "reason": reason, "message": message, "finishedAt": rfc3339(START)}
    return {**waiting("CrashLoopBackOff"), "lastState": {"terminated": ended}, "restartCount": 4}


def above_evidence(answer: Answer) -> str:
    """The cause, and the details below it."""
    return "; ".join([answer.cause, *(detail.text for detail in answer.details)])


def texts(answer: Answer) -> str:
    """Everything that an answer says, a line for each finding."""

    def lines(findings: Any) -> list[str]:
        return [text for one in findings for text in (one.text, *lines(one.findings))]

    return "\n".join([answer.answer, *lines(answer.findings)])
