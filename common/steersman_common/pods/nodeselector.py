"""Matches a single node against the node selector of a pod or a volume.

The scheduler itself matches all nodes at once, in `filters.node_affinity`.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from steersman.selectors import ABSENT, EXISTS, GREATER, IN, LESS, NOT_IN, Requirement
from steersman.types import Node
from steersman.types.core import NodeSelector, NodeSelectorRequirement, NodeSelectorTerm

_OPERATORS: Final = {
    "In": IN,
    "NotIn": NOT_IN,
    "Exists": EXISTS,
    "DoesNotExist": ABSENT,
    "Gt": GREATER,
    "Lt": LESS,
}


def selects(selector: NodeSelector, node: Node) -> bool:
    """Return whether a node matches all expressions of at least one term. An empty term matches no node."""
    return any(_matches_term(term, node) for term in selector.node_selector_terms)


def _matches_term(term: NodeSelectorTerm, node: Node) -> bool:
    if not term.match_expressions and not term.match_fields:
        return False
    labels, fields = node.metadata.labels, {"metadata.name": node.name}
    return all(_matches(expression, labels) for expression in term.match_expressions) and all(
        _matches(expression, fields) for expression in term.match_fields
    )


def _matches(expression: NodeSelectorRequirement, values: Mapping[str, str]) -> bool:
    return Requirement(expression.key, _OPERATORS[expression.operator], frozenset(expression.values)).matches(values)
