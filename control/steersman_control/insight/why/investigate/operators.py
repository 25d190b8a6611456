"""Follows a custom resource to the objects that it manages, and a missing object to the resource that should write it.

Both rest on conventions, and know no product.

A resource leads to the objects that it owns, to those in `status.resources` or `status.inventory`, and to its
references, such as `issuerRef`. The writer of a missing object is a resource whose kind ends in Secret or ConfigMap,
such as SealedSecret, or one that names the object in a field such as `spec.secretName` or `spec.target.name`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Final

from steersman.document import Document
from steersman_common.backups.savedobjects import controller_of
from steersman_common.managers import git_manager_of
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health import State
from steersman_control.insight.health.conventions.status import expects_status
from steersman_control.insight.health.conventions.words import words_of
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Grade, label
from steersman_control.insight.why.fixes import Fix, Remedy, advise_check
from steersman_control.insight.why.observe.objects import missing

Explain = Callable[[Key, Document], Explanation]  # returns an object's most severe explanation

MAX_EXAMINED_PARTS: Final = 10
MAX_OWNERS: Final = 4
MISSING_CODES: Final = ("not-found", "pull-secret-not-found", "tls-secret-not-found")
GENERATED_KINDS: Final = ("Secret", "ConfigMap")  # a kind that ends in Service, for example, mostly refers to one
# A field with one of these words in its path names an object that its resource writes, as `spec.target.name` does.
OUTPUT_WORDS: Final = frozenset(("destination", "output", "target", "write"))


def failing_part(view: View, key: Key, own: Explanation, explain: Explain) -> Explanation | None:
    """Explain a custom resource by a part that fails. `own` is what the resource reports. The deepest failure says most."""
    if not key.resource.is_custom or key.resource.group == GROUP:
        return None
    fails = own.grade <= Grade.WAITING
    related = graph.managed(view, key)
    if fails:
        if dangling := _dangling_reference(view, key, own):
            return dangling
        report = graph.health_of(view, key, graph.last_state(view, key)).message
        named = [*(use.target for use in graph.uses(view, key)), *graph.named_in(view, report, key.namespace)]
        related += [other for other in named if other.resource.is_custom]
    parts = [part for part in dict.fromkeys(related) if part != key and _existing_part(view, part)]
    parts.sort(key=lambda part: _urgency(view, part))
    waiting = None
    for part in parts[:MAX_EXAMINED_PARTS]:
        document = _existing_part(view, part)
        fault = explain(part, document)
        if fault.grade is Grade.WRONG and (fails or not _is_over(document)):
            through = _through(view, part, fault, own.state if fails else "has a failing part")
            is_measured = graph.health_of(view, part, document).state is not State.WRONG
            return through if is_measured else through.within(graph.health_of(view, key, graph.last_state(view, key)))
        if fails and fault.grade is Grade.WAITING and part.resource.is_custom and not fault.is_symptom:
            waiting = waiting or replace(_through(view, part, fault, own.state), grade=own.grade)
    return waiting


def _through(view: View, part: Key, fault: Explanation, state: str) -> Explanation:
    """Explain a resource's `state` by the fault of its part."""
    cause = fault.cause.wrapped("{object} {state}: {cause}", object=part.ref, state=fault.state)
    remedy = _at_source(view, part, fault.remedy)
    return replace(fault, state=state, cause=cause, remedy=remedy, origin=fault.origin or part.ref)


def _dangling_reference(view: View, key: Key, own: Explanation) -> Explanation | None:
    """Explain a resource that is not ready by an input that does not exist, such as the object of its `issuerRef`."""
    for target, path, source in graph.uses(view, key):
        field = path.rpartition(".")[0]
        is_input = field.endswith("Ref") and not source.get("optional") and "write" not in words_of(field)
        if is_input and target.namespace and view.is_missing(target.kind, target.namespace, target.name):
            cause = missing.absence(view, target.kind, target.namespace, target.name)
            cause = cause.wrapped("its {field} is invalid: {cause}", field=field)
            text = f"correct {field}, or create {target}"
            if view.get(cluster_kind := f"Cluster{target.resource.kind}", "", target.name):
                cause = cause.wrapped("{cause}, but a {kind} has that name", kind=cluster_kind)
                text = f"set {field}.kind to {cluster_kind}"
            fix = Fix(text, label(key.resource.qualified, key.name), namespace=key.namespace)
            return replace(own, cause=cause, remedy=fix, fields=(), is_symptom=False)
    return None


@per_view
def _existing_part(view: View, part: Key) -> Document:
    """Return a part, or nothing for a Secret, which has no health, and whose reads are audited."""
    return {} if part.kind == "v1/Secret" else view.get(part.kind, part.namespace, part.name) or {}


@per_view
def _urgency(view: View, part: Key) -> tuple[bool, bool]:
    document = _existing_part(view, part)
    return graph.health_of(view, part, document).state is not State.WRONG, _is_over(document)


def _is_over(document: Document) -> bool:
    """Whether a part is a pod or Job that has ended. Its failure is history once its owner works."""
    if document["apiVersion"] not in ("v1", "batch/v1") or document["kind"] not in ("Pod", "Job"):
        return False
    status = document.get("status") or {}
    return status.get("phase") == "Failed" or any(entry["type"] == "Failed" for entry in status.get("conditions") or ())


def _at_source(view: View, part: Key, remedy: Remedy) -> Remedy:
    """Move a fix of a generated custom resource to the object from which it is generated."""
    if not isinstance(remedy, Fix) or remedy.target != label(part.resource.qualified, part.name):
        return remedy
    source = part
    for _ in range(MAX_OWNERS):
        owner = controller_of(graph.last_state(view, source) or {"metadata": {}})
        if not owner or not view.resource(kind := f"{owner['apiVersion']}/{owner['kind']}"):
            break
        source = graph.key(view, kind, source.namespace, owner["name"])
    if source == part:
        return remedy
    text = f"correct {source}, from which {part} is generated, or read the log of its controller"
    return Fix(text, label(source.resource.qualified, source.name), namespace=source.namespace)


def failing_producer(view: View, subject: Key, result: Explanation, explain: Explain) -> Explanation | None:
    """Explain a missing object by the resource that should write it. Creating it by hand would get in the way."""
    absent = result.cause.object
    if result.cause.code not in MISSING_CODES or absent is None or not absent.namespace:
        return None
    if not view.is_missing(absent.kind, absent.namespace, absent.name):
        return None
    target = graph.key(view, absent.kind, absent.namespace, absent.name)
    for producer in _producers(view, target):
        fault = explain(producer, graph.last_state(view, producer))
        is_echo = fault.cause.object == absent and fault.cause.code in MISSING_CODES
        if producer == subject or (is_echo and target not in graph.listed_parts(view, producer)):
            continue
        if fault.grade <= Grade.WAITING and fault.cause and not is_echo:
            cause = fault.cause.wrapped(
                "{producer} has not written {object}: {cause}", producer=producer.ref, object=absent
            )
            remedy = _at_source(view, producer, fault.remedy)
            origin = fault.origin or producer.ref
            return replace(result, cause=cause, remedy=remedy, origin=origin, fields=(), details=fault.details)
        cause = result.cause.wrapped("{cause}, although {producer} should write it", producer=producer.ref)
        text = f"check that the controller of {producer.resource.qualified} runs, and read its log"
        name = label(producer.resource.qualified, producer.name)
        remedy = advise_check(text, "steer describe {}", name, namespace=producer.namespace)
        return replace(result, cause=cause, remedy=remedy, origin=producer.ref, fields=())
    return None


def _producers(view: View, target: Key) -> Iterator[Key]:
    """Yield the custom resources that should write an object."""
    for candidate in _custom_resources(view, target.namespace):
        if _writes(view, candidate, target):
            yield candidate
    owner = controller_of(graph.last_state(view, target) or {"metadata": {}})  # from before its deletion
    if owner and view.get(kind := f"{owner['apiVersion']}/{owner['kind']}", target.namespace, owner["name"]):
        yield graph.key(view, kind, target.namespace, owner["name"])
    for candidate in _custom_resources(view, ""):
        if target in graph.listed_parts(view, candidate) and _has_say_in(view, candidate, target.namespace):
            yield candidate


def _has_say_in(view: View, manager: Key, namespace: str) -> bool:
    """Whether to believe an inventory about a namespace. Without a status subresource, any author can write one."""
    if manager.namespace == namespace or expects_status(manager.resource):
        return True
    parts = (_existing_part(view, part) for part in graph.listed_parts(view, manager) if part.namespace == namespace)
    tools = (git_manager_of(part) for part in parts if part)
    names = (f" {manager.name}", f" {manager.namespace}_{manager.name}")
    return any(tool is not None and tool.name.endswith(names) for tool in tools)


@per_view
def _custom_resources(view: View, namespace: str) -> list[Key]:
    keys = []
    for resource in view.kinds():
        if resource.is_custom and resource.namespaced and resource.group != GROUP:
            for document in view.search_kind(resource, namespace, [b""]):
                keys.append(Key(resource, document["metadata"]["namespace"], document["metadata"]["name"]))
    return keys


def _writes(view: View, candidate: Key, target: Key) -> bool:
    """Whether a resource's kind and fields say that it writes an object, as opposed to reading it."""
    kind = target.resource.kind
    is_named_after = kind in GENERATED_KINDS and candidate.resource.kind.endswith(kind)  # such as SealedSecret
    outputs = []
    for path, value in graph.settings(view, candidate).items():
        if not isinstance(value, str) or not path.endswith(("name", "Name")):
            continue
        words = words_of(path)
        is_about_kind = is_named_after or "".join(words_of(kind)) in "".join(words)
        is_output = bool(OUTPUT_WORDS.intersection(words)) and is_about_kind
        if is_output or (kind, path) == ("Secret", "spec.secretName"):
            outputs.append(value)
    if outputs:
        return target.name in outputs and not _misses(view, candidate, target)
    return is_named_after and candidate.name == target.name


def _misses(view: View, candidate: Key, target: Key) -> bool:
    """Whether a resource reports that it cannot find an object, which is then its input."""
    message = graph.health_of(view, candidate, graph.last_state(view, candidate)).message
    return f'"{target.name}" not found' in message  # the API's wording
