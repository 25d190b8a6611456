"""Selectors, tolerations and affinities that limit where a pod can run."""

from __future__ import annotations

from typing import NamedTuple

from steersman.document import Document
from tests.e2e.raised import pod

HOSTNAME = "kubernetes.io/hostname"
REQUIRED = "requiredDuringSchedulingIgnoredDuringExecution"
TAINT = {"key": "dedicated", "value": "database", "effect": "NoSchedule"}
TAINT_ARGUMENT = "{key}={value}:{effect}".format_map(TAINT)
NEIGHBOUR = "neighbour"


class Rule(NamedTuple):
    """A part of a pod's spec, the nodes that it allows, and what it needs in the cluster."""

    name: str
    spec: Document
    allowed: set[str]
    tainted: str = ""
    neighbour_on: str = ""


def rules(node: str, other: str) -> list[Rule]:
    """Rules that allow `node`."""
    elsewhere = {"matchExpressions": [{"key": HOSTNAME, "operator": "NotIn", "values": [other]}]}
    neighbour = {REQUIRED: [{"labelSelector": {"matchLabels": {"role": NEIGHBOUR}}, "topologyKey": HOSTNAME}]}
    return [
        Rule("a selector", {"nodeSelector": {HOSTNAME: node}}, {node}),
        Rule("a node affinity", {"affinity": {"nodeAffinity": {REQUIRED: {"nodeSelectorTerms": [elsewhere]}}}}, {node}),
        Rule("no toleration", {}, {node}, tainted=other),
        Rule("a toleration", {"tolerations": [TAINT]}, {node, other}, tainted=node),
        Rule("a pod affinity", {"affinity": {"podAffinity": neighbour}}, {node}, neighbour_on=node),
        Rule("a pod anti-affinity", {"affinity": {"podAntiAffinity": neighbour}}, {node}, neighbour_on=other),
    ]


def neighbour_pod(node: str) -> Document:
    """The pod that the affinities refer to."""
    return pod(NEIGHBOUR, "trap exit TERM; sleep 9999 & wait", node=node, labels={"role": NEIGHBOUR})
