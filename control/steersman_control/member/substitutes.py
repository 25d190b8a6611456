"""The interface through which a test cluster's member reaches simulated nodes instead of agents."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection
from dataclasses import dataclass

from steersman.v1.streams_pb2 import StreamFrame
from steersman_control.api.context import ApiContext, ClusterNetwork
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.streams import Target
from steersman_control.transport.duplex import Duplex, OpenStream


@dataclass(frozen=True, slots=True)
class Substitutes:
    """What a test cluster passes to its member.

    Such a member also runs PythonPolicies without a sandbox: they are the user's own, and macOS has no sandbox.

    Attributes:
        heartbeats: makes the record of the nodes' heartbeats.
        open_stream: serves the streams that an agent would serve.
        open_for_why: opens a stream for `steer why`, given the function that opens any stream.
        address_problem: returns why the member must not connect to a host, or "".
        on_warning: is told a description of the request, and the text, for each warning that a client is sent.
        paused_controllers: returns the names of the controllers to leave out. It is asked whenever the controllers start.
        local_port: returns the port on 127.0.0.1 that replaces the endpoints of a Service's port, or None.
    """

    heartbeats: Callable[[ApiContext], Heartbeats]
    open_stream: Callable[[Target], Duplex]
    open_for_why: Callable[[OpenStream, StreamFrame], Awaitable[Duplex]]
    address_problem: Callable[[ClusterNetwork, str], str]
    on_warning: Callable[[str, str], None]
    paused_controllers: Callable[[], Collection[str]] = tuple
    local_port: Callable[[str, str, int], int | None] | None = None
