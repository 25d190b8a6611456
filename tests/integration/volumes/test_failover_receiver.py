"""A failover copy's node gets past a stream that cannot be applied, and deletes no copy that may be the last."""

from __future__ import annotations

import asyncio
import http.client
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from threading import Thread
from urllib.parse import parse_qsl, urlsplit

import msgspec
import pytest

from node.host.commands import run
from node.volumes import diskimage
from node.volumes.failover import protocol, receiver
from node.volumes.failover.protocol import Question
from steersman.clock import ManualClock
from steersman_common.volumes.failover import FailoverSource, SourceSpec
from tests.integration.volumes.conftest import Disk
from tests.integration.volumes.failoverhosts import NAME, Side, needs_btrfs, next_stream, run_round
from tests.integration.volumes.transfers import room_without_trash

pytestmark = needs_btrfs


class VolumeNode(HTTPServer):
    """The volume's node, without TLS. It answers a mere report with `status`."""

    def __init__(self, disk: Disk) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.source, self.keeper = Side(disk.folder, "a"), Side(disk.folder, "b")
        self.status = protocol.NOTHING
        self.problems: list[str] = []
        (self.source.mount() / "rows").write_bytes(b"first")
        run_round(self.source, self.keeper)

    def rounds(self) -> receiver._Rounds:
        source = FailoverSource(spec=SourceSpec(self.keeper.volume().to_dict(), f"127.0.0.1:{self.server_port}"))
        node = receiver.Receiver(
            node="b",
            sources={NAME: source},
            notes=self.keeper.notes,
            room=room_without_trash(),
            is_in_use=lambda _path: False,
            is_synced=lambda: True,
            changed=lambda: None,
            clock=ManualClock(),
            sleep=asyncio.sleep,
        )
        return receiver._Rounds(source, node)


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        node = self.server
        question = msgspec.convert(dict(parse_qsl(urlsplit(self.path).query)), Question, strict=False)
        if question.only_reports:
            node.problems.append(question.problem)
            self.send_response(node.status)
            self.end_headers()
            return
        offer, stream = next_stream(node.source, node.keeper, wants_all=question.wants_all)
        self.send_response(protocol.STREAM)
        self.send_header(protocol.OFFER, msgspec.json.encode(offer).decode())
        self.end_headers()
        self.wfile.write(stream)


@pytest.fixture
def node(disk: Disk, monkeypatch: pytest.MonkeyPatch) -> Iterator[VolumeNode]:
    def without_tls(address: str, timeout: float, **_tls: object) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(address, timeout=timeout)

    monkeypatch.setattr(http.client, "HTTPSConnection", without_tls)
    with VolumeNode(disk) as server:
        Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


def test_changes_that_cannot_be_applied_are_followed_by_a_whole_snapshot(node: VolumeNode) -> None:
    """A snapshot that has been writable is no longer the parent that the stream names."""
    with diskimage.all_subvolumes(node.keeper.path.with_name(f".{NAME}.failover.img")) as top:
        run("btrfs", "property", "set", "-f", str(top / "1"), "ro", "false")
    (node.source.path / "rows").write_bytes(b"second")
    rounds = node.rounds()
    for _ in range(receiver.MAX_FAILURES):
        rounds.round()
        assert "btrfs receive failed" in node.problems[-1]
        assert node.keeper.copied_rows() == b"first"
    rounds.round()
    assert node.keeper.copied_rows() == b"second"
    assert not node.problems[-1]


def test_a_deleted_volumes_copy_stays_until_its_node_confirms_the_data(node: VolumeNode) -> None:
    node.status = 503
    with pytest.raises(OSError, match="does not confirm the data"):
        node.rounds().discard()
    assert node.keeper.copied_rows() == b"first"
    node.status = protocol.NOTHING
    node.rounds().discard()
    assert node.keeper.copied_rows() is None


def test_a_deleted_volumes_copy_stays_if_its_node_has_died(node: VolumeNode) -> None:
    node.shutdown()
    node.server_close()
    with pytest.raises(ConnectionRefusedError):
        node.rounds().discard()
    assert node.keeper.copied_rows() == b"first"
