"""NodeAffinity: nodeSelector and the required node affinity, on labels and on the field metadata.name.

A node must match the whole nodeSelector and at least one affinity term. A term matches if all its expressions do. An
empty term matches no node.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from steersman.types.core import NodeSelectorRequirement, NodeSelectorTerm
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal
from steersman_control.scheduler.pod import PodInfo

REASON = "node(s) didn't match Pod's node affinity/selector"


def refuse(pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
    if not pod.node_selector and pod.required_nodes is None:
        return ()
    return (Refusal(REASON, ~allowed(pod, nodes)),)


def allowed(pod: PodInfo, nodes: NodeTable) -> Mask:
    """Return the nodes that match a pod's nodeSelector and required affinity. Topology spreading also uses this."""
    mask = np.ones(nodes.size, np.bool_)
    for key, value in pod.node_selector.items():
        mask &= nodes.having(key, (value,))
    if pod.required_nodes is not None:
        any_term = np.zeros(nodes.size, np.bool_)
        for term in pod.required_nodes.node_selector_terms:
            any_term |= matching(term, nodes)
        mask &= any_term
    return mask


def matching(term: NodeSelectorTerm, nodes: NodeTable) -> Mask:
    """The nodes that a term selects."""
    if not term.match_expressions and not term.match_fields:
        return np.zeros(nodes.size, np.bool_)
    mask = np.ones(nodes.size, np.bool_)
    for expression in term.match_expressions:
        mask &= _expression(expression, nodes)
    for expression in term.match_fields:
        mask &= _field(expression, nodes)
    return mask


def _expression(expression: NodeSelectorRequirement, nodes: NodeTable) -> Mask:
    column, values = nodes.codes(expression.key)
    match expression.operator:
        case "In":
            return nodes.having(expression.key, expression.values)
        case "NotIn":
            return ~nodes.having(expression.key, expression.values)
        case "Exists":
            return column >= 0
        case "DoesNotExist":
            return column < 0
        case "Gt":
            return np.isin(column, _matching_codes(values, expression, lambda value, limit: value > limit))
        case "Lt":
            return np.isin(column, _matching_codes(values, expression, lambda value, limit: value < limit))
    return np.zeros(nodes.size, np.bool_)  # the API refuses other operators


def _matching_codes(
    values: Sequence[str], expression: NodeSelectorRequirement, compare: Callable[[int, int], bool]
) -> list[int]:
    """Return the codes of the integer label values that satisfy the comparison."""
    codes = []
    for code, value in enumerate(values):
        try:
            if compare(int(value), int(expression.values[0])):
                codes.append(code)
        except (ValueError, IndexError):
            continue
    return codes


def _field(expression: NodeSelectorRequirement, nodes: NodeTable) -> Mask:
    name_matches = np.zeros(nodes.size, np.bool_)
    if expression.key == "metadata.name":
        name_matches[[nodes.rows[name] for name in expression.values if name in nodes.rows]] = True
        return ~name_matches if expression.operator == "NotIn" else name_matches
    return name_matches


FILTER = Filter("NodeAffinity", refuse, ClusterEvent.NODE_ADDED | ClusterEvent.NODE_LABELS, static=True)
