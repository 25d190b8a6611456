"""Explains errors about a program's variables and arguments: not set, not expanded, set by a Service, or rejected."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final, NamedTuple

from control.insight.ref import Ref
from control.insight.why.cause import Cause, with_quote
from control.insight.why.clues import errors, spelling
from control.insight.why.explanation import Explanation, Field, label
from control.insight.why.fixes import Fix
from control.insight.why.investigate.programs.failure import Failure
from control.insight.why.observe.objects import configuration, missing
from steersman.types import Service
from steersman_common.pods.references import Reference, environment_references

UNSET: Final = ("not set", "unset", "be set", "missing", "required", "unbound", "keyerror", "specif", "not provided")
REJECTED: Final = (
    "invalid",
    "unknown",
    "unrecognized",
    "unsupported",
    "not supported",
    "illegal",
    "bad ",
    "must be",
    "parse",
    "not a valid",
    "not a number",
    "not defined",
    "malformed",
    "out of range",
)
_NAME: Final = re.compile(
    r"\b[A-Z][A-Z0-9]{0,30}_[A-Z0-9_]{1,60}\b|(?<=variable )[A-Z]{2,30}\b|\b[A-Z]{3,30}(?=: param)"
)
# Names in capitals that are not variables: parts of a database or a request, and error codes.
_OTHER_NAME: Final = re.compile(
    r"\b(?:[Cc]olumn|[Tt]able|[Hh]eader|code)[ :=\"']{1,4}\w{1,90}|"
    r"\b(?:ER_\w{1,60}|[A-Z_]{1,60}_(?:ERROR|FOUND|DENIED|ARGUMENT|PRECONDITION|REQUEST))\b"
)
_REFERENCE: Final = re.compile(r"\$(?:\((\w{1,99})\)|\{(\w{1,99})\}|([A-Z]\w{1,99}))")
_PORT: Final = re.compile(r"(?<![a-z])ports?(?![a-z])", re.IGNORECASE)
# A value in an error about a port that is not a Service's URL.
_OTHER_PORT: Final = re.compile(r"""port\W{1,4}-?\d|\s(['"`])(?!tcp|[\w.-]{0,60}port)[^'"`]{0,99}\1""", re.IGNORECASE)
_INJECTED: Final = ("KUBERNETES_", "HOSTNAME", "ERR_")  # the node sets the first two, and the last is an error code


class Variable(NamedTuple):
    """A variable of a container. `source` is its ConfigMap or Secret, and `is_set` is False if that lacks it."""

    name: str
    source: Reference | None
    is_set: bool


def service_link(failure: Failure) -> Explanation | None:
    """Explain a variable that a Service has added to the pod, and that the program takes for its own."""
    for service, name in _links(failure):
        is_quoted = f"tcp://{service.spec.cluster_ip}:" in failure.line
        is_named = name in errors.words(failure.line) and failure.says(*REJECTED)
        if is_quoted or is_named:
            return _taken_link(failure, service, name, "takes")
    return None


def invalid_port(failure: Failure) -> Explanation | None:
    """Explain a port that the program rejects without showing it, by a Service that has the program's name."""
    is_rejected = failure.says(*REJECTED, "range", "numeric", "integer", "numberformat")
    if not (is_rejected and _PORT.search(failure.line)) or _OTHER_PORT.search(failure.line):
        return None
    image = re.split("[:@]", failure.container.image.rpartition("/")[2])[0]
    programs = (failure.workload.partition("/")[2], failure.container.name, image)
    for service, name in _links(failure):
        if service.spec.cluster_ip and any(f"-{service.name}-" in f"-{program}-" for program in programs):
            return _taken_link(failure, service, name, "probably takes")
    return None


def _links(failure: Failure) -> Iterator[tuple[Service, str]]:
    """Yield the Services that add their URL to the container's variables, each with that variable's name."""
    pod = failure.pod
    if not pod.spec.enable_service_links or failure.says("refused", "timeout", "timed out", "unreachable"):
        return
    defined = {variable.name for variable in _variables(failure)}
    for service in failure.view.list(Service, pod.namespace):
        name = f"{service.name.upper().replace('-', '_')}_PORT"
        if not service.headless and name not in defined:
            yield service, name


def _taken_link(failure: Failure, service: Service, name: str, takes: str) -> Explanation:
    cause = Cause(
        "service-link-variable",
        "{object} adds the variable {variable} with its URL, which the program {takes} for its own",
        object=Ref.of(service),
        variable=name,
        takes=takes,
    )
    text = f"set enableServiceLinks to false, or define {name} yourself"
    return failure.because(cause, Fix(text, failure.workload), Field("enableServiceLinks"))


def unexpanded(failure: Failure) -> Explanation | None:
    """Explain a reference to a variable that has reached the program as it was written."""
    line = failure.line.replace("not found in $PATH", "")  # the runtime's own words
    for match in list(_REFERENCE.finditer(line))[:3]:
        name = match[1] or match[2] or match[3]
        setting = next((entry for entry in failure.settings if match[0] in entry.value), None)
        if setting is None or setting.is_secret or (not match[1] and " " in setting.value.strip()):
            continue  # a script may print the name of a variable
        if setting.field.kind:
            cause = Cause(
                "variable-not-expanded",
                "{reference} in {setting} is not expanded, because a ConfigMap's values are used as they are",
                reference=match[0],
                setting=setting.title,
            )
            text = "write the value out"
        elif not match[1]:
            cause = Cause(
                "variable-not-expanded",
                "{reference} in {setting} is not expanded: only $({name}) is, unless a shell runs the command",
                reference=match[0],
                setting=setting.title,
                name=name,
            )
            text = f"write $({name})"
        elif any(variable.name == name for variable in _variables(failure)):
            cause = Cause(
                "variable-order",
                "{reference} in {setting} is not expanded, because {name} is defined after it",
                reference=match[0],
                setting=setting.title,
                name=name,
            )
            text = f"move {name} before it"
        else:
            cause = Cause(
                "variable-not-expanded",
                "{reference} in {setting} is not expanded, because {container} has no variable {name}",
                reference=match[0],
                setting=setting.title,
                container=failure,
                name=name,
            )
            text = f"define {name}, or correct the name"
        return failure.because(cause, text, setting.field)
    return None


def unset(failure: Failure) -> Explanation | None:
    """Explain a variable that the program misses."""
    names = [name for name in _NAME.findall(_OTHER_NAME.sub("", failure.line)) if not name.startswith(_INJECTED)]
    is_variable = failure.says("env", "variable")
    if not (names and (failure.says(*UNSET) or (is_variable and failure.says("not found", "defined", "empty")))):
        return None
    name = names[0]
    variables = list(_variables(failure))
    view = failure.view
    namespace = failure.pod.namespace
    own = [entry for entry in variables if entry.name == name]
    if own and own[-1].is_set:
        return None
    if own and own[-1].source is None:
        cause = Cause(
            "variable-empty",
            "{container} needs the variable {name}, whose value is empty",
            container=failure,
            name=name,
        )
        return failure.because(cause, f"give {name} a value", f"env[{name}]")
    sources = [own[-1].source] if own else environment_references(failure.container.to_dict())
    for source in (source for source in sources if source and (own or not source.key)):
        if view.is_missing(source.kind, namespace, source.name):
            absence = missing.absence(view, source.kind, namespace, source.name)
            cause = absence.wrapped("{name} is not set: the optional {cause}", name=name)
            return failure.because(cause, "create it, or correct its name", "envFrom")
        if view.get(source.kind, namespace, source.name) is None:
            return None  # the caller may not read it
        if own:
            cause = Cause(
                "variable-empty",
                "{container} needs the variable {name}, but {kind} {source} has no value for the key {key}",
                container=failure,
                name=name,
                kind=source.kind,
                source=source.name,
                key=source.key or name,
            )
            return failure.because(cause, Fix("give that key a value", label(source.kind, source.name)), f"env[{name}]")
    for variable in variables:
        if spelling.is_similar(variable.name, name) or variable.name.endswith(f"_{name}"):
            origin = f" from {variable.source.kind} {variable.source.name}" if variable.source else ""
            cause = Cause(
                "variable-misnamed",
                "{container} needs the variable {name}, but the one that it gets{origin} is named {variable}",
                container=failure,
                name=name,
                origin=origin,
                variable=variable.name,
            )
            return failure.because(cause, f"rename it to {name}", f"env[{variable.name}].name", "envFrom")
    fields = Field.of(failure.pod, failure.container, f"env[{name}]")._replace(if_unset=True), "envFrom"
    cause = Cause(
        "variable-not-set",
        "{container} needs the variable {name}, which neither its env nor its envFrom sets",
        container=failure,
        name=name,
    )
    return failure.because(cause, f"add {name} to its env", *fields)


def _variables(failure: Failure) -> Iterator[Variable]:
    """Yield a container's variables. A later one overrides an earlier one."""
    view = failure.view
    namespace = failure.pod.namespace
    for source in failure.container.env_from:
        for reference in environment_references({"envFrom": [source.to_dict()]}):
            for key, value in configuration.entries(view.get(reference.kind, namespace, reference.name) or {}).items():
                yield Variable(source.prefix + key, reference._replace(key=key), bool(value))
    for variable in failure.container.env:
        keyed = next(environment_references({"env": [variable.to_dict()]}), None)
        if keyed is None:
            yield Variable(variable.name, None, bool(variable.value or variable.value_from))
        else:
            values = configuration.entries(view.get(keyed.kind, namespace, keyed.name) or {})
            yield Variable(variable.name, keyed, bool(values.get(keyed.key)))


def rejected(failure: Failure) -> Explanation | None:
    """Explain an error that calls the value of one setting invalid."""
    if not failure.says(*REJECTED) or errors.is_about_connection(failure.line):
        return None
    said = errors.words(failure.line.partition(": ")[2] or failure.line)  # without the program's name
    candidates = {
        setting.title: setting
        for setting in failure.settings
        if (words := errors.words(setting.value.partition("=")[0] if setting.value.startswith("-") else setting.value))
        and words <= said
        and len(setting.value) > 2
        and not setting.field.path.endswith("command[0]")
    }
    if len(candidates) != 1:
        return None
    (setting,) = candidates.values()
    target = label(setting.field.kind, setting.field.name) if setting.field.kind else failure.workload
    cause = with_quote(
        Cause("invalid-setting", "{container} rejects {setting}:", container=failure, setting=setting.title),
        failure.line,
    )
    return failure.because(cause, Fix(f"correct {setting.title}", target), setting.field)
