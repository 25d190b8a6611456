"""Connects an error to a value that has changed since the program read it.

All other checks compare an error with the current settings. They would blame a host or a file that the user has already
replaced, so this check comes first.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from steersman.answers import LogReference
from steersman.types import Pod, Service
from steersman_common.network.virtualaddresses import known_name
from steersman_control.insight.why.clues import errors, graph, mentions
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, wrong
from steersman_control.insight.why.fixes import reworded
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.objects.configuration import Outdated
from steersman_control.insight.why.observe.pods import pods

_CREDENTIAL: Final = re.compile(r"pass|pwd|token|secret|key$|user", re.IGNORECASE)  # in the name of a key
_ADDRESS: Final = re.compile(r"host|port|ur[li]|addr|endpoint|server|dsn", re.IGNORECASE)  # in the name of a key


def in_errors(view: View, pod: Pod, log: LogReference, lines: Sequence[str]) -> Explanation | None:
    """Explain errors that name a changed key, or something that only its old value has."""
    for outdated in _outdated(view, pod, log):
        subjects = _subjects(view, pod, lines)
        keys = {key for key in outdated.values if not key.isalpha()}
        lost = _names(outdated.values.values()) - _names(_settings(view, pod, log).values())
        if lost & subjects or keys & errors.words(" ".join(lines)):
            return _as_cause(outdated, log)
    return None


def in_lookup(view: View, pod: Pod, host: str) -> Explanation | None:
    """Explain that a pod looks up a host name that only an old value has."""
    logs = (LogReference(pod=pod.name, container=container.name) for container in pod.spec.containers)
    return next(filter(None, (in_errors(view, pod, log, [f"lookup '{host}'"]) for log in logs)), None)


def by_class(view: View, pod: Pod, log: LogReference, error: str) -> Explanation | None:
    """Explain a rejected login by a changed credential, and a failed connection by a changed address."""
    for outdated in _outdated(view, pod, log):
        others = (value for name, value in _settings(view, pod, log).items() if name not in outdated.values)
        is_about_others = bool(_names(others) & _subjects(view, pod, [error]))
        is_credential = outdated.kind == "Secret" or any(map(_CREDENTIAL.search, outdated.values))
        is_address = any(map(_ADDRESS.search, outdated.values)) and not is_about_others
        if (is_credential and errors.is_about_login(error)) or (is_address and errors.is_about_connection(error)):
            return _as_cause(outdated, log)
    return None


def _outdated(view: View, pod: Pod, log: LogReference) -> Iterator[Outdated]:
    """Yield what has changed since the start of the run that wrote a log, unless the pod will never run again."""
    containers = {container.name: container for container in (*pod.spec.containers, *pod.spec.init_containers)}
    for status in (*pod.status.container_statuses, *pod.status.init_container_statuses):
        run = status.last_state.terminated if log.previous else status.state.running or status.state.terminated
        if status.name == log.container and status.name in containers and run and run.started_at and not pod.finished:
            workload = pods.workload_of(view, pod)
            changes = configuration.changed_since(view, pod, containers[status.name], run.started_at, workload)
            yield from (outdated for outdated in changes if outdated.values)


def _as_cause(outdated: Outdated, log: LogReference) -> Explanation:
    note = outdated.explanation
    remedy = reworded(note.remedy, "wait for the next start, or {}") if log.previous else note.remedy
    return replace(wrong("", note.cause, remedy), origin=note.origin)


def _settings(view: View, pod: Pod, log: LogReference) -> dict[str, str]:
    """The values that a container would get now, by the name of their key, or else by their path."""
    return {
        mentions.name_of(field.path) if field.kind else field.path: str(value)
        for field, value in graph.limited(mentions.inputs(view, pod, log.container))
        if graph.is_program_input(field.path)
    }


def _names(values: Iterable[str]) -> set[str]:
    """The words and paths in values, and the first label of each host name."""
    text = " ".join(filter(None, values))[: graph.MAX_TOTAL_TEXT]
    words = {word for part in text.split() for word in errors.words(part)}
    return words | set(text.split()) | {word.partition(".")[0] for word in words if word[0].isalpha()}


def _subjects(view: View, pod: Pod, lines: Sequence[str]) -> set[str]:
    """What errors are about. A cluster IP also stands for its Service."""
    subjects = {subject for line in lines for subject in errors.subjects(line)}
    services = view.list(Service, pod.namespace)
    return subjects | {known_name(service) for service in services if service.spec.cluster_ip in subjects}
