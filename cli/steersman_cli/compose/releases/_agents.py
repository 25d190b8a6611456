"""Keeps `up` from replacing a container with one that an older agent would not start.

Serves 0.9.0: its agent lacks some container options.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman._client.reads import Reads
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _ports
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.cluster import versions
from steersman_common.pods import containeroptions

_NEEDED: Final = (0, 10)


async def check(client: Reads, conversion: Conversion, names: Iterable[str]) -> None:
    """Raises StartError if one of these services needs a newer agent than a node has, as far as the user may know."""
    needs = []
    for name in names:
        annotations = conversion.services[name][-1]["spec"]["template"]["metadata"]["annotations"]
        options = containeroptions.decoded(annotations[containeroptions.CONTAINER_OPTIONS])
        needs += [f"`{key}` of service {name}" for key in containeroptions.newer_options(options)]
    if not needs:
        return
    older = []
    for name, node in ((await _ports.read_nodes(client, ())).listed or {}).items():
        version = versions.of_agent(node.status.node_info.kubelet_version)
        if version and version < _NEEDED:
            older.append(name)
    if older:
        raise StartError(
            f"every node needs Steersman 0.10 for {', '.join(needs)}, so no service was changed. "
            f"Upgrade {', '.join(sorted(older))}, and repeat `up`"
        )
