"""Decides which names a node gets in the serving certificate of its kubelet API. Pure.

Clients trust the same CA for members, and a node reports its own address. A node must therefore not get a certificate
for a name or an address of the API, with which it could impersonate a member. The exception is a control host's own
agent, which is recognized by a label that nodes cannot set.
"""

from __future__ import annotations

from collections.abc import Collection

from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import CONTROL_PLANE_LABEL


def serving_names(node: Node, peer: str, api_names: Collection[str]) -> list[str]:
    """The node's address, and its name unless that is reserved. `peer` is the request's source address.

    Raises:
        ApiError: the node may not have a certificate for its address.
    """
    address = node.internal_ip
    if not address:
        raise ApiError("Forbidden", f'node "{node.name}" has not reported its address yet')
    if CONTROL_PLANE_LABEL in node.metadata.labels:
        return [address, node.name]
    if address in api_names:
        raise ApiError(
            "Forbidden",
            f'{address} is also an address of the API. If node "{node.name}" runs on a control host, run '
            f"`{shell_command('steer label node {} {}=', node.name, CONTROL_PLANE_LABEL)}`",
        )
    if peer != address:
        raise ApiError(
            "Forbidden",
            f'node "{node.name}" has the address {address}, but connects from {peer}. That is expected behind NAT, '
            "and affects only direct clients of its kubelet API and image sharing. Otherwise, route its traffic to the "
            "members from its --address",
        )
    is_reserved = node.name in api_names or "svc" in node.name.split(".") or node.name.replace(".", "").isdecimal()
    return [address] if is_reserved else [address, node.name]
