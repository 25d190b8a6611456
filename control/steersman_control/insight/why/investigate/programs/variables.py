"""Checks an error against the container's variables: set by a Service, not expanded, empty or misspelled."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from steersman.types import Service
from steersman_common.pods.references import Reference, environment_references
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import composevariables, errors, spelling
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, label
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.investigate.programs.failure import Failure
from steersman_control.insight.why.observe.objects import configuration, missing

UNSET: Final = ("not set", "unset", "be set", "missing", "required", "unbound", "keyerror", "undefined", "not found")
_NAME: Final = re.compile(r"\b[A-Z][A-Z0-9]{0,30}_[A-Z0-9_]{1,60}\b")
_LINK_URL: Final = re.compile(r"tcp://[\d.]{7,15}:")
_REFERENCE: Final = re.compile(r"\$(?:\((\w{1,99})\)|\{(\w{1,99})\}|([A-Z]\w{1,99}))")


class Variable(NamedTuple):
    """A variable of a container. `source` is its ConfigMap or Secret, and `is_set` is False if that lacks it."""

    name: str
    source: Reference | None
    is_set: bool
    prefix: str = ""

    @property
    def origin(self) -> str:
        return f" from {self.source.kind} {self.source.name}" if self.source else ""


def explain(failure: Failure) -> Explanation | None:
    return _service_link(failure) or _unexpanded(failure) or _unset(failure)


@per_view
def _links(view: View, namespace: str) -> dict[str, tuple[str, Service]]:
    """Return each Service with the variable that it adds to pods, by that variable and by the start of its value."""
    links = {}
    for service in view.list(Service, namespace):
        if not service.headless:
            name = f"{service.name.upper().replace('-', '_')}_PORT"
            links[name] = links[f"tcp://{service.spec.cluster_ip}:"] = name, service
    return links


def _service_link(failure: Failure) -> Explanation | None:
    """Explain an error that has the name or the value of a variable that a Service has added to the pod."""
    pod = failure.pod
    if not pod.spec.enable_service_links or failure.says("refused", "timeout", "timed out", "unreachable"):
        return None
    defined = {variable.name for variable in _variables(failure)}
    names = () if failure.says(*UNSET) else errors.words(failure.line)
    links = _links(failure.view, pod.namespace)
    mentioned = dict(links[text] for text in (*names, *_LINK_URL.findall(failure.line)) if text in links)
    for name, service in sorted(mentioned.items()):
        if name not in defined:
            cause = Cause(
                "service-link-variable",
                "{object} adds the variable {variable} with its URL, which the program takes for its own",
                object=Ref.of(service),
                variable=name,
            )
            text = f"set enableServiceLinks to false, or define {name} yourself"
            return failure.because(cause, text, Field("enableServiceLinks"))
    return None


def _unexpanded(failure: Failure) -> Explanation | None:
    """Explain a reference to a variable that has reached the program as it was written."""
    line = failure.line.replace("not found in $PATH", "")  # the runtime's own words
    for match in list(_REFERENCE.finditer(line))[:3]:
        name = match[1] or match[2] or match[3]
        setting = next((entry for entry in failure.settings if match[0] in entry.value), None)
        if setting is None or setting.is_secret or (not match[1] and " " in setting.value.strip()):
            continue  # a script may print the name of a variable
        if setting.field.kind:
            reason = "a ConfigMap's values are used as they are"
            text = "write the value out"
        elif not match[1]:
            reason = f"only $({name}) is, unless a shell runs the command"
            text = f"write $({name})"
        elif all(variable.name != name for variable in _variables(failure)):
            reason = f"{failure} has no variable {name}"
            text = f"define {name}, or correct the name"
        else:
            cause = Cause(
                "variable-order",
                "{reference} in {setting} is not expanded, because {name} is defined after it",
                reference=match[0],
                setting=setting.title,
                name=name,
            )
            return failure.because(cause, f"move {name} before it", setting.field)
        cause = Cause(
            "variable-not-expanded",
            "{reference} in {setting} is not expanded, because {reason}",
            reference=match[0],
            setting=setting.title,
            reason=reason,
        )
        return failure.because(cause, text, setting.field)
    return None


def _unset(failure: Failure) -> Explanation | None:
    """Explain a name that the program misses, if the container was meant to get a variable of that name."""
    match = _NAME.search(failure.line)
    if match is None or not failure.says(*UNSET):
        return None
    name = match[0]
    view = failure.view
    namespace = failure.pod.namespace
    variables = {variable.name: variable for variable in _variables(failure)}
    own = variables.get(name)
    if own and own.is_set:
        return None
    sources = [own.source] if own else environment_references({"envFrom": failure.container.to_dict().get("envFrom")})
    for source in filter(None, sources):
        if view.is_missing(source.kind, namespace, source.name):
            absence = missing.absence(view, source.kind, namespace, source.name)
            cause = absence.wrapped("{name} is not set: the optional {cause}", name=name)
            return failure.because(cause, "create it, or correct its name", "envFrom")
        if view.get(source.kind, namespace, source.name) is None:
            return None  # the caller may not read it
    if own:
        cause = Cause(
            "variable-empty",
            "{container} needs the variable {name}, whose value{origin} is empty",
            container=failure,
            name=name,
            origin=own.origin,
        )
        target = label(own.source.kind, own.source.name) if own.source else failure.workload
        return failure.because(cause, Fix(f"give {name} a value", target), f"env[{name}]")
    for variable in variables.values():
        if spelling.is_typo(variable.name, name) or (variable.prefix and variable.name == variable.prefix + name):
            cause = Cause(
                "variable-misnamed",
                "{container} needs the variable {name}, but the one that it gets{origin} is named {variable}",
                container=failure,
                name=name,
                origin=variable.origin,
                variable=variable.name,
            )
            return failure.because(cause, f"rename it to {name}", f"env[{variable.name}].name", "envFrom")
    return None


def _variables(failure: Failure) -> Iterator[Variable]:
    """Yield a container's variables. A later one overrides an earlier one."""
    view = failure.view
    namespace = failure.pod.namespace
    for source in failure.container.env_from:
        for reference in environment_references({"envFrom": [source.to_dict()]}):
            for key, value in configuration.entries(view.get(reference.kind, namespace, reference.name) or {}).items():
                yield Variable(source.prefix + key, reference._replace(key=key), bool(value), source.prefix)
    known = composevariables.values(view, failure.pod, failure.container)
    for variable in failure.container.env:
        keyed = next(environment_references({"env": [variable.to_dict()]}), None)
        if keyed is None:
            yield Variable(variable.name, None, bool(variable.value or variable.value_from))
        elif isinstance(known[variable.name], composevariables.Hidden):
            yield Variable(variable.name, None, bool(known[variable.name]))
        else:
            values = configuration.entries(view.get(keyed.kind, namespace, keyed.name) or {})
            yield Variable(variable.name, keyed, bool(values.get(keyed.key)))
