"""A failover copy's node gets past a stream that cannot be applied, and deletes no copy that may be the last."""

from __future__ import annotations

import asyncio
import http.client
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, HTTPServer
from itertools import count
from threading import Event, Thread
from urllib.parse import parse_qsl, urlsplit

import msgspec
import pytest

from steersman.clock import ManualClock
from steersman_common.volumes import failover, local
from steersman_common.volumes.failover import FailoverSource, SourceSpec
from steersman_node.host.commands import run
from steersman_node.volumes import layouts
from steersman_node.volumes.diskimages import btrfs
from steersman_node.volumes.failover import copies, protocol, receiver
from steersman_node.volumes.failover.protocol import Question
from tests.integration.volumes.conftest import Disk
from tests.integration.volumes.failoverhosts import NAME, TIME, Side, killed_at, needs_btrfs, next_stream, run_round
from tests.integration.volumes.transfers import room_without_trash

pytestmark = needs_btrfs


class VolumeNode(HTTPServer):
    """The volume's node, without TLS. It answers a mere report with `status`."""

    def __init__(self, disk: Disk) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.source, self.keeper = Side(disk.folder, "a"), Side(disk.folder, "b")
        self.status = protocol.NOTHING
        self.problems: list[str] = []
        self.is_writable = Event()
        self.is_writable.set()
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
        node.is_writable.wait()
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
    with layouts.BtrfsImage(
        node.keeper.path.with_name(f".{NAME}.failover.img").with_suffix("")
    ).all_subvolumes() as top:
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


def test_a_copy_with_another_sector_size_is_replaced_when_its_streams_fail(node: VolumeNode, monkeypatch) -> None:
    """A host with 4 KiB pages cannot mount such an image, so this one only claims to have larger sectors."""
    old_inode = node.keeper.copy_image.stat().st_ino
    monkeypatch.setattr(btrfs, "sector_size", lambda image: 16384 if image.stat().st_ino == old_inode else 4096)
    with layouts.BtrfsImage(node.keeper.copy_image.with_suffix("")).all_subvolumes() as top:
        run("btrfs", "property", "set", "-f", str(top / "1"), "ro", "false")
    rounds = node.rounds()
    (node.source.path / "rows").write_bytes(b"second")
    for _ in range(receiver.MAX_FAILURES + 1):
        assert (node.keeper.copy_image.stat().st_ino, node.keeper.copied_rows()) == (old_inode, b"first")
        rounds.round()
    assert node.keeper.copy_image.stat().st_ino != old_inode
    assert node.keeper.copied_rows() == b"second"
    (node.source.path / "rows").write_bytes(b"third")
    rounds.round()
    assert (node.keeper.copied_rows(), node.problems[-1]) == (b"third", "")


@pytest.mark.release
def test_a_node_is_killed_at_each_step_of_replacing_an_image(node: VolumeNode, monkeypatch) -> None:
    source, keeper = node.source, node.keeper
    for step in count():
        before, after = keeper.copied_rows(), f"step {step}".encode()
        (source.path / "rows").write_bytes(after)
        offer, stream = next_stream(source, keeper, wants_all=True)
        with killed_at(step, monkeypatch) as was_killed:
            copies.receive_into_new_image(keeper.volume(), offer, TIME, [stream], room_without_trash(), keeper.notes)
        assert keeper.copied_rows() in (before, after)
        if not was_killed:
            break
    assert keeper.copied_rows() == after


def test_a_new_image_has_sectors_of_4_kib(node: VolumeNode) -> None:
    assert (btrfs.sector_size(node.source.image), btrfs.sector_size(node.keeper.copy_image)) == (4096, 4096)


def test_a_node_that_takes_requests_and_finishes_none_is_reported_as_stalled(node: VolumeNode, monkeypatch) -> None:
    annotations = {local.SELECTED_NODE: "a", local.LAYOUT: local.IMAGE, failover.NODE: "b"}
    volume, rounds = node.keeper.volume(annotations=annotations), node.rounds()
    node.is_writable.clear()
    with monkeypatch.context() as patches:
        patches.setattr(receiver, "READ_S", 0.05)
        rounds.round()
    problem = rounds.silence.news(volume, rounds.latest, ManualClock().monotonic() + 10)
    node.is_writable.set()
    assert problem == failover.stalled_message(volume)
