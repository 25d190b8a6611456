"""Explains settings that are meant for k3s, Traefik, MetalLB or another project that Steersman replaces."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from steersman.answers import Finding
from steersman.types import Service
from steersman_common import foreign
from steersman_control.ingress import traefik
from steersman_control.insight.health import foreignsettings
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, wrong

STATES: Final = {
    foreign.CLOSED: (Grade.WRONG, "answers 503"),
    foreign.BROKEN: (Grade.WRONG, "does not work as written"),
    foreign.IGNORED: (Grade.NOTE, "has an unsupported setting"),
    foreign.DIFFERENT: (Grade.PAST, "may behave differently than on k3s"),
}
ASSUMPTION: Final = "you may not read kube-system, so this assumes a cluster without {project}"


def examine(view: View, document: dict[str, Any]) -> Iterator[Explanation]:
    for finding in foreignsettings.findings(document, cluster_of(view)):
        grade, state = STATES[finding.effect]
        notes: tuple[Finding, ...] = ()
        if foreignsettings.is_assumed(cluster_of(view)):
            notes = (Finding(text=ASSUMPTION.format(project=finding.project)),)
            state = "may not work as written"
        yield Explanation(
            grade=grade,
            state=state,
            cause=quoted("unsupported-setting", finding.problem),
            remedy=finding.remedy,
            findings=notes,
        )


def closed_backend(service: Service) -> Iterator[Explanation]:
    """Explain an Ingress that returns 503 because its Service has an unsupported access restriction."""
    if finding := traefik.restriction(service):
        cause = Cause("unsupported-setting", "{object}'s {problem}", object=Ref.of(service), problem=finding.problem)
        yield wrong("answers 503", cause, finding.remedy)
