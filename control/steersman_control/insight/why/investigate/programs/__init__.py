"""Checks a program's error against its container.

An error only says where to look. A rule states a cause if a fact about the thing that it blames confirms the error: a
field of the pod, the keys of a ConfigMap, a socket or a lookup that the node has seen, or the runtime's own refusal.
Without such a fact there is no rule, and the answer quotes the program.
"""

from __future__ import annotations

from steersman_control.insight.why.explanation import Explanation
from steersman_control.insight.why.investigate.programs import execution, files, network, variables
from steersman_control.insight.why.investigate.programs.failure import Failure

__all__ = ("Failure", "explain")


def explain(failure: Failure, *, is_own: bool) -> Explanation | None:
    """Return the cause of an error. Its grade is NOTE if healthy programs log such errors too.

    Without `is_own`, the error may be a server's answer, which says nothing about this container's files and addresses.
    """
    fault = variables.explain(failure) or execution.explain(failure) or network.explain(failure, is_own=is_own)
    return fault or (files.explain(failure) if is_own else None)
