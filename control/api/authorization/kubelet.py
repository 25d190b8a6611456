"""The right that each endpoint of a node agent requires, by the kubelet's own rules. Pure.

A kubelet requires `nodes/metrics`, `nodes/stats`, … from its clients; the API server's proxy to it requires
`nodes/proxy`. Agents here are reached through the control plane alone, so either right will do: a role for Prometheus
needs `nodes/metrics` and not `nodes/proxy`, which allows everything.
"""

from __future__ import annotations

from typing import Final

PROXY: Final = "proxy"
_TREES: Final = {"stats": "stats", "metrics": "metrics", "logs": "log", "checkpoint": "checkpoint"}
_PAGES: Final = {"configz": "configz", "healthz": "healthz", "pods": "pods", "runningpods": "pods"}


def rights(path: str) -> tuple[str, ...]:
    """The subresources of nodes of which one must be allowed, the narrowest first.

    >>> rights("metrics/cadvisor")
    ('metrics', 'proxy')
    >>> rights("healthz"), rights("run/ns/pod")
    (('healthz', 'proxy'), ('proxy',))
    """
    path = path.strip("/")
    narrow = _TREES.get(path.partition("/")[0]) or _PAGES.get(path)
    return (narrow, PROXY) if narrow else (PROXY,)
