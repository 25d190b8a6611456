"""Reports the kernel features that a node's agent found missing when it last checked its host."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.types import Node
from steersman_common.checks.health import host_problems
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade

CHECKS: Final = ("kernel", "cgroups")  # names of checks in `node/steersman_node/checks`


def of_node(view: View, node: Node) -> Iterator[Explanation]:
    """Report missing kernel features as informational, because they affect only the pods that need them."""
    events = [event.to_dict() for event in view.events(node.name, "")]  # an agent gives the name as the UID
    for problem in host_problems(events, [node]):
        if problem.check in CHECKS:
            cause = Cause(
                "kernel-feature-missing", "on node {node}, {message}", node=node.name, message=problem.message
            )
            yield Explanation(grade=Grade.PAST, state="lacks a kernel feature", cause=cause, remedy=problem.fix)
