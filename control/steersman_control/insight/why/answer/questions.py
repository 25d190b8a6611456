"""Answers the questions of `steer why`: about an object, a URL, or a rejected request."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from msgspec import structs

from steersman import types
from steersman.answers import Answer, Finding
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.types.core import ObjectReference
from steersman.types.meta import PartialObject
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.nodes.inspections import Url
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.answer.offers import answer_of
from steersman_control.insight.why.clues import graph, mentions, story
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, label, listed, warnings
from steersman_control.insight.why.investigate import evidence
from steersman_control.insight.why.investigate.examination import completed, examination, investigated, with_producer
from steersman_control.insight.why.observe.access import refusals
from steersman_control.insight.why.observe.applications import clients
from steersman_control.insight.why.observe.ingress import urls
from steersman_control.insight.why.observe.nodes import outages
from steersman_control.insight.why.observe.objects import absent
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.scheduling import choice
from steersman_control.insight.why.observe.storage import copies
from steersman_control.insight.why.ranking import with_others
from steersman_control.registry import Resource
from steersman_control.transport.questions import Unchecked


def answer(view: View, resource: Resource, namespace: str, name: str, *, since: int = 0, client: str = "") -> Answer:
    """Explain the state of an object, or why it does not exist.

    With `since`, the answer starts with the changes after that revision. With `client` ("NAME" or "NAMESPACE/NAME"), it
    says whether that pod can reach the Service.
    """
    document = view.get(f"{resource.api_version}/{resource.kind}", namespace, name)
    reference = graph.Key(resource, namespace, name).reference
    subject = Ref.to(resource.api_version, resource.kind, namespace if resource.namespaced else "", name)
    if document is None:
        state, absence = absent.examine(view, resource, namespace, name)
        if resource.kind == PersistentVolumeClaim.KIND and isinstance(remedy := absence.remedy, str):
            advice = copies.how_to_restore(view, namespace, name, remedy.rstrip("?") or "create it")
            absence = replace(absence, remedy=advice or remedy, findings=(*absence.findings, *copies.outages(view)))
        missing = replace(absence, cause=absence.cause.about(subject))
        absence = with_producer(view, graph.Key(resource, subject.namespace, name), missing)
        return structs.replace(_answer(view, reference, subject, [absence]), state=state)
    key = graph.Key(resource, namespace if resource.namespaced else "", name)
    if client:
        results = _connection(view, key, types.Service.from_dict(document), client)
    else:
        results = examination(view, key, document)
    notes: list[Finding] = []
    if results[0].grade <= Grade.WAITING and resource.kind != "Pod":  # a pod's examiner selects its events
        notes += warnings(view, PartialObject.from_dict(document))
    if results[0].grade >= Grade.NOTE and not results[0].undecided and not client:
        notes += _examined(view, key, document)
    if results[0].grade is Grade.FINE:
        results[0] = results[0].behind(results[0].state, *evidence.recent_changes(view, key, results[0]))
    if client and results[0].grade is Grade.NOTE and results[0].pod:
        results[0] = replace(results[0], undecided=True)  # the connection works, but the client's requests may not
    if not resource.is_custom:  # whose conditions describe one fault in several ways
        results[0] = evidence.with_refusals(view, with_others(results[0], results[1:]))
    results[0] = absent.with_deleted_pods(view, resource, document, results[0])
    past_outages = outages.of_object(view, key, document)
    if since:
        results.insert(0, evidence.since(view, key, since, past_outages))
    else:
        results[0] = outages.added_to(view, results[0], past_outages)
    notes += _notes(view, resource, document)
    question = [label(resource.kind, name), *(["--from", client] if client else [])]
    created = next((write.kv.create_revision for write in view.current_writes(*key)), 0)
    return _answer(view, reference, subject, results, question, notes, created)


def _connection(view: View, key: graph.Key, service: types.Service, client: str) -> list[Explanation]:
    """Explain a client's connection to a Service. Its steps are shown, also if an error in a log comes first."""
    followed = clients.follow(view, service, client)
    first, *others = completed(view, key, followed)
    steps = [step for step in followed[0].findings if step not in first.findings]
    return [replace(first, findings=(*steps, *first.findings)), *others]


def answer_url(view: View, url: Url, namespace: str) -> Answer:
    """Trace a GET request for a URL. The answer's object is the matching Ingress or route, if any."""
    document, steps = urls.follow(view, url, namespace)
    resource = view.resource(f"{document['apiVersion']}/{document['kind']}" if document else urls.INGRESS)
    assert resource is not None
    metadata = document["metadata"] if document else {"namespace": namespace, "name": ""}
    first = steps[0]
    key = graph.Key(resource, metadata["namespace"], metadata["name"])
    if document:
        is_about_rule = first.pod is None and first.cause.code != "load-balancer-port-conflict"
        if first.grade < Grade.FINE and is_about_rule:
            fields = mentions.quoted_in(view, key, " ".join(first.cause.terms()))
            fields = fields or [Field("spec.rules", key.kind, key.name)]
            if first.is_symptom or first.undecided:
                fields = [Field("metadata.annotations", key.kind, key.name), *fields]
            first = replace(first, fields=(*first.fields, *fields))
        steps[0] = with_producer(view, key, investigated(view, key, first))
    return _answer(view, key.reference, str(url), steps, [str(url)])


def refused(view: View, resource: Resource, namespace: str, name: str, verb: str, message: str) -> Answer:
    """Explain why the API rejected a request with `message`. An empty message means that the request is allowed."""
    reference = graph.Key(resource, namespace, name).reference
    target = f"{resource.plural}{f' {name}' if name else ''}{f' in namespace {namespace}' if namespace else ''}"
    if not message:
        return Answer(object=reference, state="fine", answer=f"You may {verb} {target}.", revision=view.revision)
    rejection = refusals.explain(view, namespace, message).behind("is rejected", Finding(text=message))
    return _answer(view, reference, "The request", [rejection])


def _examined(view: View, key: graph.Key, document: Document) -> Iterator[Finding]:
    """Say what an answer that found no harm rests on."""
    related = [str(other) for other in graph.related(view, [key])[1:] if graph.last_state(view, other)]
    yield Finding(text="checked: its status and events" + (f", and changes to {listed(related, 6)}" if related else ""))
    for load in view.nodes.pod_loads(pods.running(view, document)):
        measures = "throttling, memory and DNS lookups"
        yield (
            load.finding(measures) if isinstance(load, Unchecked) else Finding(text=f"asked the node about {measures}")
        )
        yield Finding(text="checked: restarts, probes, ports and volumes, but not whether the responses are correct")


def _notes(view: View, resource: Resource, document: Document) -> Iterator[Finding]:
    """Yield background findings: why a pod is on its node, who created the object, and who last changed it."""
    metadata = document["metadata"]
    if resource.kind == "Pod" and (reason := choice.explain(view, document)):
        yield reason
    if resource.kind == PersistentVolumeClaim.KIND:
        yield from copies.findings(view, PersistentVolumeClaim.from_dict(document))
    writes = view.current_writes(resource, metadata.get("namespace", ""), metadata["name"])
    if writes and writes[-1].kv.create_revision == writes[-1].kv.mod_revision:
        creation = story.story(
            view, resource, metadata.get("namespace", ""), metadata["name"], writes[-1].kv.mod_revision
        )
        if creation is not None:
            yield creation
    last_change = story.author(view, resource, metadata.get("namespace", ""), metadata["name"])
    if last_change is not None and writes and last_change.revision != writes[-1].kv.mod_revision:
        yield last_change


def _topic(finding: Finding, namespace: str, created: int) -> tuple[int, str]:
    """Identify a finding. A write can be described in several ways, so it is known by its revision and its object.

    The write that `created` the object is an exception: it can also be a change, compared with a predecessor.
    """
    if finding.revision not in (0, created):
        return finding.revision, finding.object.removesuffix(f" in {namespace}")
    return 0, finding.text


def _adds_to(first: Explanation, other: Explanation) -> bool:
    """Whether an explanation is worth showing below the first one."""
    if other.grade is Grade.FINE and first.grade <= Grade.DEGRADED:
        return False
    if not other.cause:
        return bool(first.cause)
    return not first.cause.includes(other.cause)


def _answer(
    view: View,
    reference: ObjectReference,
    subject: Ref | str,
    results: list[Explanation],
    question: Sequence[str] = (),
    notes: Iterable[Finding] = (),
    created: int = 0,
) -> Answer:
    """Build an answer from the first explanation. Explanations with other causes become findings."""
    first, *rest = results
    secondary = [
        Finding(
            text=answer_of(view, reference, "it", explanation, ()).answer.removesuffix("."),
            findings=explanation.findings,
        )
        for explanation in rest
        if _adds_to(first, explanation)
    ]
    main = answer_of(view, reference, subject, first, question)
    details = (Finding(text=detail.text) for detail in main.details)  # for clients that do not know `details`
    findings: dict[tuple[int, str], Finding] = {}
    for finding in (*details, *first.findings, *secondary, *notes):
        topic = _topic(finding, reference.namespace, created)
        if finding.findings or topic not in findings:
            findings[topic] = finding
    return structs.replace(
        main,
        findings=tuple(findings.values()),
        looked_at=tuple(view.looked_at),
        hidden=tuple(view.hidden),
        revision=view.revision,
        time=rfc3339(view.now),
    )
