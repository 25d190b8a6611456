"""Finds configuration that a running container will never see, and mistakes in the values that it does see.

Environment variables and subPath mounts are read once, when the container starts. The history shows what they were then.

A trap is a well-known mistake in a value, such as a trailing newline (see `steersman_common.valuetraps`).
"""

from __future__ import annotations

import base64
import datetime as dt
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

import msgspec

from steersman.clock import parse_time, rfc3339
from steersman.types import Pod
from steersman.types.core import Container, Volume
from steersman_common import valuetraps
from steersman_common.pods.compose import is_environment
from steersman_common.pods.references import Reference, environment_references, pod_references
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import RESTARTED_AT
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import undoing
from steersman_control.insight.why.clues.story import finding
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, label, listed, note
from steersman_control.insight.why.fixes import Fix, Reason, Remedy, advise
from steersman_control.insight.why.observe.objects.deletion import restore_in_git
from steersman_control.store.history import PastWrite

OUTDATED: Final = "runs with outdated configuration"


class Outdated(NamedTuple):
    """A ConfigMap or Secret that has changed since a container read it. `values` are the changed keys' old values."""

    explanation: Explanation
    kind: str
    values: dict[str, str]


def outdated(view: View, pod: Pod, place: str) -> Iterator[Explanation]:
    """Explain ConfigMaps and Secrets that changed after a container read them. `place` is the pod's workload."""
    running = {status.name: status.state.running for status in pod.status.container_statuses}
    for container in pod.spec.containers:
        state = running.get(container.name)
        if state is not None and state.started_at:
            yield from (change.explanation for change in changed_since(view, pod, container, state.started_at, place))


def changed_since(view: View, pod: Pod, container: Container, started_at: str, place: str) -> Iterator[Outdated]:
    """Yield what has changed since one start of a container."""
    started = parse_time(started_at) + dt.timedelta(seconds=1)  # the status has whole seconds
    for use in dict.fromkeys(uses(pod, container)):
        if change := _changed(view, pod, container, use, started, place):
            yield change


def uses(pod: Pod, container: Container) -> Iterator[Reference]:
    """Yield the references that a container reads only at its start: environment variables and subPath mounts."""
    yield from environment_references(container.to_dict())
    volumes = {volume.name: volume for volume in pod.spec.volumes}
    for mount in container.volume_mounts:
        if mount.sub_path and mount.name in volumes and (use := mounted_file(volumes[mount.name], mount.sub_path)):
            yield use


def mounted_file(volume: Volume, path: str) -> Reference | None:
    """The key behind a path in a ConfigMap or Secret volume. None for other volumes."""
    if volume.config_map is not None:
        kind = "ConfigMap"
        name = volume.config_map.name
    elif volume.secret is not None:
        kind = "Secret"
        name = volume.secret.secret_name
    else:
        return None
    source = volume.config_map or volume.secret
    assert source is not None
    key = next((item.key for item in source.items if item.path == path), path)
    return Reference(kind, name, key, source.optional)


def entries(document: dict[str, Any]) -> dict[str, str]:
    """The keys and values of a ConfigMap or Secret."""
    return {**(document.get("data") or {}), **(document.get("binaryData") or {})}


def mistakes(view: View, pod: Pod, logged: str = "") -> Iterator[Reason]:
    """The traps in the values that a pod reads. With `logged`, only those that can cause this error."""
    for use in dict.fromkeys(pod_references(pod.spec.to_dict())):
        if use.kind in ("ConfigMap", "Secret") and (document := view.get(use.kind, pod.namespace, use.name)):
            yield from _traps(document, [use], logged)


def mistakes_in(view: View, document: dict[str, Any]) -> Iterator[Reason]:
    """The traps in a ConfigMap or Secret. Most of them count only if a pod reads the key into a variable."""
    whole = Reference(document["kind"], document["metadata"]["name"])
    specs = (pod["spec"] for pod in view.list("Pod", document["metadata"]["namespace"]))
    return _traps(document, {whole, *(use for spec in specs for use in pod_references(spec) if use[:2] == whole[:2])})


def _traps(document: dict[str, Any], references: Iterable[Reference], logged: str = "") -> Iterator[Reason]:
    """Yield a cause and a fix for each trap in the keys that `references` use."""
    kind = document["kind"]
    name = document["metadata"]["name"]
    if is_environment(name):  # `steer compose` has encoded these values, exactly as the user wrote them
        return
    for trap_name, trap in valuetraps.TRAPS.items():
        if not (re.search(trap.symptom, logged, re.IGNORECASE) if logged else not trap.needs_symptom):
            continue
        used = {use.key for use in references if use.in_environment or trap.in_files}
        keys = [
            key
            for key in document.get("data") or ()
            if used & {"", key} and valuetraps.repaired(document, key, trap) is not None
        ]
        if keys:
            warning = ". If a database already stores this value, change it there too, or logins will fail"
            text = f"{trap.fix}, and restart the pods{warning if kind == 'Secret' else ''}"
            fix = Fix(text, label(kind, name), repairs=dict.fromkeys(keys, trap_name))
            cause = Cause(
                "value-trap",
                "the value of key {keys} in {kind} {name} {mistake}",
                keys=listed(keys),
                kind=kind,
                name=name,
                mistake=trap.cause,
            )
            yield (cause, fix)


def _changed(
    view: View, pod: Pod, container: Container, use: Reference, started: dt.datetime, place: str
) -> Outdated | None:
    """Explain a ConfigMap or Secret that was changed or deleted after a container started."""
    resource = view.resource(use.kind)
    assert resource is not None
    writes = view.writes(resource, pod.namespace, use.name)
    version_read = next((write for write in writes if write.time < started), None)
    if version_read is None or version_read is writes[0]:
        return None
    change = finding(resource, pod.namespace, use.name, writes, 0)
    findings = (change,) if change is not None else ()
    origin = Ref(use.kind, pod.namespace, use.name)
    if writes[0].deleted and not use.optional:
        remedy = restore_in_git(writes) or undoing.restore(view, writes[0].kv.mod_revision) or "create it again"
        cause = Cause("configuration-deleted", "{object} was deleted", object=origin)
        deleted = note("will fail at its next start", cause, remedy)
        return Outdated(replace(deleted, findings=findings, origin=origin), use.kind, {})
    before = _values(version_read, use.key)
    after = _values(writes[0], use.key)
    keys = sorted(key for key in before.keys() | after.keys() if before.get(key) != after.get(key))
    if not keys:
        return None
    rule = (
        "environment variables are set only at the start" if use.in_environment else "subPath mounts are never updated"
    )
    cause = Cause(
        "configuration-outdated",
        "{object} changed (key {keys}) after container {container} started, and {rule}",
        object=origin,
        keys=listed(keys),
        container=container.name,
        rule=rule,
    )
    explanation = Explanation(
        grade=Grade.NOTE,
        state=OUTDATED,
        cause=cause,
        remedy=restart(view, pod, place),
        findings=findings,
        origin=origin,
    )
    values = {key: before.get(key, "") for key in keys}
    if use.kind == "Secret":
        values = {key: base64.b64decode(value or "").decode(errors="replace") for key, value in values.items()}
    return Outdated(explanation, use.kind, values)


def _values(write: PastWrite, key: str) -> dict[str, str]:
    values = {} if write.deleted else entries(msgspec.json.decode(write.kv.value))
    return {name: value for name, value in values.items() if key in ("", name)}


def restart(view: View, pod: Pod, place: str) -> Remedy:
    """How to make a pod of the workload `place` read its configuration again."""
    if place.startswith(("deployment/", "statefulset/", "daemonset/")):
        metadata = {"annotations": {RESTARTED_AT: rfc3339(view.now)}}
        patch = {"spec": {"template": {"metadata": metadata}}}
        return Fix(
            "restart the pods", place, patch, command=shell_command("steer rollout restart {}", place), operational=True
        )
    if pod.metadata.controller is not None:
        return advise("replace the pod", "steer delete pod {}", pod.name, namespace=pod.namespace)
    return f"delete pod {pod.name} and create it again"
