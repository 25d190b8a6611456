"""Generates cases: a healthy application, and one random change to it. The change is the known cause."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from random import Random
from typing import Any, Final, Literal

import yaml

from steersman.document import Document

HERE: Final = Path(__file__).parent
WORKLOADS: Final = ("Deployment", "StatefulSet", "DaemonSet", "CronJob")
POOL: Final = "general"  # the label `pool` of the node that cases share

Steps = tuple[str | int, ...]


@dataclass(frozen=True)
class Change:
    """A kind of change.

    Attributes:
        at: a path that starts with a kind, `pod` or `container`. A step is a key, an index or a list item's name.
            `*` matches any step, `|` separates alternatives, and `+` marks a key that may be absent.
        do: what happens to the field. `delete` and `add` act on a whole object. Deleting a Node cuts its power.
        to: the values to choose from, for `set` and `add`.
        of: limits the change to these objects, each as KIND/NAME. For `add`, to their applications.
        field: a regular expression for naming the field. `@key` is the path's last step, and `@new` the new value.
        counterpart: a regular expression for the other side of a mismatch. Blaming that is not right, but not wrong.
        immutable: the change is possible only before the first start.
    """

    name: str
    at: str
    do: Literal["set", "misspell", "increase", "remove", "delete", "add"] = "set"
    to: Sequence[Any] = ()
    of: Sequence[str] = ()
    field: str = "does not exist|deleted|missing|not found|there is no"
    counterpart: str = ""
    immutable: bool = False


@dataclass(frozen=True)
class Application:
    """An application in a namespace, on the nodes of a pool."""

    name: str
    namespace: str
    pool: str = POOL

    def documents(self) -> list[Document]:
        documents: list[Document] = json.loads(applications()[self.name].replace("@ns", self.namespace))
        for document in documents:
            if document["kind"] in WORKLOADS:
                document["spec"].pop("replicas", None)
                pod = _get(document, (*template_path(document), "spec"))
                pod |= {"nodeSelector": {"pool": self.pool}, "terminationGracePeriodSeconds": 1}
                pod["containers"][0].pop("lifecycle", None)
        return [{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": self.namespace}}, *documents]


@dataclass(frozen=True)
class Case:
    """One change to one object of an application.

    Attributes:
        original, changed: the object before and after the change, or None if it does not exist then.
        has_run: the application works first, and is changed afterwards.
        restart: how pods are replaced after a change that only new pods notice.
        has_decoy: a harmless edit follows the change, so that the latest write is not the cause.
    """

    change: Change
    application: Application
    original: Document | None
    changed: Document | None
    key: str = ""
    new: Any = None
    has_run: bool = False
    restart: str = "delete"
    has_decoy: bool = False

    @property
    def target(self) -> tuple[str, str]:
        document = self.original or self.changed
        assert document is not None
        return document["kind"], document["metadata"]["name"]

    def broken_documents(self) -> list[Document]:
        namespace, *documents = (
            self.changed if document == self.original else document for document in self.application.documents()
        )
        return list(filter(None, [namespace, None if self.original else self.changed, *documents]))

    def __str__(self) -> str:
        when = "after running" if self.has_run else "before the first start"
        edit = f"{self.change.do} {self.key} {'' if self.new is None else json.dumps(self.new)}".strip()
        return f"{self.change.name}, {when}: {' '.join(self.target)}: {edit}"


@cache
def applications() -> dict[str, str]:
    """Return each application's objects as JSON."""
    by_name = yaml.safe_load((HERE / "applications.yaml").read_text())
    return {name: json.dumps(documents) for name, documents in by_name.items()}


def load_changes(file: Path) -> list[Change]:
    return [Change(name, **fields) for name, fields in yaml.safe_load(file.read_text()).items()]


def template_path(workload: Document) -> tuple[str, ...]:
    return ("spec", "jobTemplate", "spec", "template") if workload["kind"] == "CronJob" else ("spec", "template")


def generate(change: Change, seed: int, namespace: str, *, has_run: bool, node: str = "") -> Case:
    """Choose an application, a place in it and a value. A change to a node needs a `node` that no other case uses."""
    random = Random(f"{seed} {change.name} {has_run}")
    pool = node.replace("node", "reserved") or POOL
    candidates = [
        case for name in applications() for case in _cases(change, Application(name, namespace, pool), node, random)
    ]
    assert candidates, f"{change.name} applies to no application"
    restart, has_decoy = random.choice(("delete", "rollout")), has_run and random.random() < 0.5
    return replace(random.choice(candidates), has_run=has_run, restart=restart, has_decoy=has_decoy)


def healthy_node(name: str, pool: str | None) -> Document:
    """Return a merge patch that puts a node into a pool, and reverts every change to it."""
    metadata = {"name": name, "labels": {"pool": pool}}
    return {"kind": "Node", "metadata": metadata, "spec": {"taints": None, "unschedulable": None}}


def _cases(change: Change, application: Application, node: str, random: Random) -> Iterator[Case]:
    start, *pattern = change.at.split("/")
    for document in [healthy_node(node, application.pool)] if node else application.documents():
        if change.of and f"{document['kind']}/{document['metadata']['name']}" not in change.of:
            continue
        if change.do == "add":
            version = "networking.k8s.io/v1" if start.startswith("Network") else "v1"
            added = {"apiVersion": version, "kind": start, "metadata": {"name": "team-rules"}}
            yield Case(change, application, None, added | {"spec": random.choice(change.to)})
        elif start in ("pod", "container") and document["kind"] in WORKLOADS:
            prefix = (*template_path(document), "spec", *(("containers", "*") if start == "container" else ()))
            for path in _paths(document, [*prefix, *pattern]):
                yield _edited(change, application, document, path, random)
        elif document["kind"] in start.split("|"):
            for path in _paths(document, pattern):
                yield _edited(change, application, document, path, random)


def _paths(value: Any, pattern: Sequence[str]) -> Iterator[Steps]:
    if not pattern:
        yield ()
        return
    step, *rest = pattern
    if step.startswith("+"):
        yield from ((step[1:], *path) for path in _paths(value.get(step[1:], {}), rest))
        return
    for key, child in enumerate(value) if isinstance(value, list) else value.items():
        if {"*", _name(key, child)} & set(step.split("|")):
            yield from ((key, *path) for path in _paths(child, rest))


def _name(key: str | int, value: Any) -> str:
    return str(value.get("name", key) if isinstance(key, int) and isinstance(value, dict) else key)


def _get(value: Any, path: Steps) -> Any:
    """Follow a path, and create the mappings that are absent."""
    for step in path:
        value = value[step] if isinstance(step, int) else value.setdefault(step, {})
    return value


def _edited(change: Change, application: Application, original: Document, path: Steps, random: Random) -> Case:
    if change.do == "delete":
        return Case(change, application, original, None)
    changed = copy.deepcopy(original)
    parent, old, new = _get(changed, path[:-1]), _get(changed, path), None
    if change.do == "remove":
        del parent[path[-1]]
    elif change.do == "misspell":
        index = random.choice([index for index in range(len(old) - 4, len(old) - 1) if old[index].isalpha()])
        new = parent[path[-1]] = old[:index] + random.choice((old[index] * 2, "q")) + old[index + 1 :]
    elif change.do == "increase":
        new = parent[path[-1]] = type(old)(int(old) + random.randint(1, 9))
    else:
        new = parent[path[-1]] = random.choice(change.to)
    return Case(change, application, original, changed, _name(path[-1], old), new)
