"""What `steer lab up` makes of its flags."""

from __future__ import annotations

from typing import Any

import pytest
from click.testing import CliRunner

from lab import cluster
from lab.cli import lab
from lab.topology import Topology


@pytest.mark.parametrize(
    ("flags", "ports"),
    [
        ((), (7453, 6453)),
        (("--grpc-port", "8443"), (8443, 6453)),
        (("--grpc-port", "8443", "--rest-port", "9443"), (8443, 9443)),
    ],
)
def test_a_lab_is_published_where_it_was_said_and_else_where_a_port_is_free(
    monkeypatch: pytest.MonkeyPatch, flags: tuple[str, ...], ports: tuple[int, int]
) -> None:
    raised = []

    async def up(topology: Topology, *_: Any, **__: Any) -> None:
        raised.append(topology)

    monkeypatch.setattr(cluster, "up", up)
    monkeypatch.setattr(cluster, "_taken", {7443: "by another lab"}.get)
    result = CliRunner().invoke(lab, ["up", *flags])
    assert [(t.grpc_port, t.rest_port) for t in raised] == [ports]
    assert f"gRPC 127.0.0.1:{ports[0]}, REST 127.0.0.1:{ports[1]}" in result.output


@pytest.mark.parametrize(("flags", "waited"), [((), None), (("--timeout", "120"), 120.0)])
def test_a_lab_is_waited_for_as_long_as_somebody_said_or_as_the_machine_needs(
    monkeypatch: pytest.MonkeyPatch, flags: tuple[str, ...], waited: float | None
) -> None:
    given = []

    async def up(_: Topology, *__: Any, timeout: float | None, **___: Any) -> None:
        given.append(timeout)

    monkeypatch.setattr(cluster, "up", up)
    CliRunner().invoke(lab, ["up", *flags])
    assert given == [waited]
