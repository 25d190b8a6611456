"""The versions of Steersman that a cluster's hosts run."""

from __future__ import annotations

import re
from collections.abc import Iterable

from steersman.types import Node

Version = tuple[int, ...]


def parse(text: str) -> Version:
    """Parse "0.3.0". Text without a number is older than every version."""
    return tuple(map(int, re.findall(r"\d+", text)[:3]))


def of_agent(kubelet_version: str) -> Version:
    """The version in a Node's status. It is empty for a node without an agent of Steersman."""
    return parse(kubelet_version.partition("+steersman.")[2])


def running(member_version: str, nodes: Iterable[Node]) -> set[Version]:
    """The versions of one member and of all agents. Nodes without an agent of Steersman are left out."""
    agents = (of_agent(node.status.node_info.kubelet_version) for node in nodes)
    return {parse(member_version), *filter(None, agents)}
