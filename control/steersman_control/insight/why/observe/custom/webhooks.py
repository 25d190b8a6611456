"""Explains an admission webhook that rejects every request because nothing serves it."""

from __future__ import annotations

from collections.abc import Iterator

from steersman.document import Document
from steersman_control.insight.health import Health, State
from steersman_control.insight.health.services import required_backends
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation
from steersman_control.insight.why.observe.network import services
from steersman_control.insight.why.ranking import by_severity


def examine(view: View, configuration: Document, health: Health) -> Iterator[Explanation]:
    """Explain the first webhook whose Service has no backend. Stopping its pods on purpose is harm too."""
    if health.state is State.FINE:
        return
    outages = []
    for name, service in required_backends(configuration):
        if problem := services.backend_problem(view, service.namespace, service.name):
            outages.append(problem.behind(f"rejects every request that webhook {name} matches"))
    for outage in by_severity(outages)[:1]:
        yield outage.explaining(health)
