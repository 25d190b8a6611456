"""Maps each endpoint of a node agent to the permission that it requires, following the kubelet's rules. Pure.

The kubelet API requires `nodes/metrics`, `nodes/stats`, … from its clients. Kubernetes' API server requires `nodes/proxy`
for its proxy to that API. Our proxy accepts either right, so a role for Prometheus does not need `nodes/proxy`, which
allows everything.
"""

from __future__ import annotations

from typing import Final

PROXY: Final = "proxy"
VERBS: Final = {"GET": "get", "HEAD": "get", "POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
# The required node subresource, by a path's first segment (`_TREES`) or by the whole path (`_PAGES`).
_TREES: Final = {"stats": "stats", "metrics": "metrics", "logs": "log", "checkpoint": "checkpoint"}
_PAGES: Final = {"configz": "configz", "healthz": "healthz", "pods": "pods", "runningpods": "pods"}


def rights(path: str) -> tuple[str, ...]:
    """Return the node subresources that each allow access to a path, the narrowest first.

    >>> rights("metrics/cadvisor")
    ('metrics', 'proxy')
    >>> rights("healthz"), rights("run/ns/pod")
    (('healthz', 'proxy'), ('proxy',))
    """
    path = path.strip("/")
    narrow = _TREES.get(path.partition("/")[0]) or _PAGES.get(path)
    return (narrow, PROXY) if narrow else (PROXY,)


def kubelet_api_rights(path: str) -> tuple[str, ...]:
    """Like `rights`, for a request to the node's own port. There, `nodes/proxy` does not include metrics and stats.

    >>> kubelet_api_rights("metrics/cadvisor"), kubelet_api_rights("healthz/ping")
    (('metrics',), ('healthz', 'proxy'))
    """
    tree = path.strip("/").partition("/")[0]
    return (_TREES[tree],) if tree in _TREES else rights(tree)
