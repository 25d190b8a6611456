"""Opens connections from the agent into a pod's network namespace.

A socket belongs to the network namespace in which it was created. So a thread enters the pod's namespace
(setns(2) acts on one thread), creates the socket and exits. The event loop then connects the socket. Nothing runs in
the pod.
"""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Sequence

from steersman_common.network.ipfamilies import host_port
from steersman_node.host.isolation import in_thread
from steersman_node.host.mounts import enter

CONNECT_S = 10.0  # the connection timeout; a pod's loopback responds at once or not at all


class DialError(Exception):
    """No address accepted the connection. The message lists each address's error."""


async def dial(netns: str, addresses: Sequence[str], port: int) -> socket.socket:
    """Connect a non-blocking socket to the first address that accepts. `netns` is a path, or "" for the agent's own.

    Raises:
        DialError: every address failed.
    """
    refusals = []
    for address in addresses:
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        kind = "IPv6" if family == socket.AF_INET6 else "IPv4"
        sock: socket.socket | None = None
        try:
            sock = await in_thread(_socket_in, netns, family) if netns else socket.socket(family)
            sock.setblocking(False)
            async with asyncio.timeout(CONNECT_S):
                await asyncio.get_running_loop().sock_connect(sock, (address, port))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        except TimeoutError:
            refusals.append(f"{kind}: connection to {host_port(address, port)} timed out after {CONNECT_S:g} s")
        except OSError as error:
            reason = (os.strerror(error.errno) if error.errno else str(error)).lower()
            refusals.append(f"{kind}: dial {host_port(address, port)}: {reason}")
        except BaseException:
            if sock is not None:
                sock.close()
            raise
        else:
            return sock
        if sock is not None:
            sock.close()
    raise DialError(" ".join(refusals))


def _socket_in(netns: str, family: int) -> socket.socket:
    """Create a socket in a network namespace. The calling thread stays there, so call this with `in_thread`."""
    enter(netns)
    return socket.socket(family)
