"""Builds Envoy's generic matchers, which select a cluster for a UDP client or a transport socket for an endpoint."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import accumulate
from typing import Final

from steersman_node.envoy.api import core_pb2
from steersman_node.envoy.api.matching_pb2 import Matcher
from steersman_node.envoy.resources import extension

MILLION: Final = 1_000_000


def typed(message: str, config: Mapping[str, object] | None = None) -> core_pb2.TypedExtensionConfig:
    """Build a matcher input or action. `message` is its protobuf type name without the prefix "envoy.extensions."."""
    name = message.rpartition(".")[2]
    return core_pb2.TypedExtensionConfig(name=name, typed_config=extension(f"envoy.extensions.{message}", config))


def switch(
    subject: core_pb2.TypedExtensionConfig, cases: Mapping[str, Matcher.OnMatch], default: Matcher.OnMatch | None = None
) -> Matcher:
    """Select by the exact value of an input."""
    tree = Matcher.MatcherTree(input=subject, exact_match_map=Matcher.MatcherTree.MatchMap(map=cases))
    return Matcher(matcher_tree=tree, on_no_match=default)


def weighted(subject: core_pb2.TypedExtensionConfig, choices: Sequence[tuple[Matcher.OnMatch, int]]) -> Matcher:
    """Select by the hash of an input, in proportion to the weights. There must be at least two choices."""
    *thresholds, total = accumulate(weight for _, weight in choices)
    matcher = Matcher(on_no_match=choices[-1][0])
    for (choice, _), threshold in zip(choices[:-1], thresholds, strict=True):
        fraction = {"numerator": MILLION * threshold // total, "denominator": "MILLION"}
        below = typed(
            "matching.input_matchers.runtime_fraction.v3.RuntimeFraction",
            {"runtime_fraction": {"default_value": fraction, "runtime_key": "weights"}},
        )
        predicate = matcher.matcher_list.matchers.add(on_match=choice).predicate.single_predicate
        predicate.input.CopyFrom(subject)
        predicate.custom_match.CopyFrom(below)
    return matcher
