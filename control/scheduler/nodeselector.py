"""Whether one node matches a node selector, as pods and volumes have them.

The scheduler asks about all nodes at once (`filters.node_affinity`); this is for code that looks at a single one.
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
    """One of the terms must hold; all of a term's expressions must; a term without any selects nothing."""
    return any(_holds(term, node) for term in selector.node_selector_terms)


def _holds(term: NodeSelectorTerm, node: Node) -> bool:
    if not term.match_expressions and not term.match_fields:
        return False
    labels, fields = node.metadata.labels, {"metadata.name": node.name}
    return all(_matches(one, labels) for one in term.match_expressions) and all(
        _matches(one, fields) for one in term.match_fields
    )


def _matches(expression: NodeSelectorRequirement, values: Mapping[str, str]) -> bool:
    return Requirement(expression.key, _OPERATORS[expression.operator], frozenset(expression.values)).matches(values)
