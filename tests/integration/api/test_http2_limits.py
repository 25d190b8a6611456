"""One HTTP/2 client cannot exhaust a member, or hold up its own other streams.

The member runs with a limit on its address space, and each test checks how far its resident memory has grown.
"""

from __future__ import annotations

import re
import resource
from contextlib import suppress
from pathlib import Path

import pytest
from h2.errors import ErrorCodes
from h2.settings import SettingCodes

from steersman_control.api.limits import ALL_HEADERS_BYTES, HEADER_BYTES
from steersman_control.api.rest.http2 import limits
from steersman_control.api.rest.ui import FOLDER
from tests.support.http2 import WIDE_WINDOW, connected, frame

pytestmark = pytest.mark.release

MAPS = "/api/v1/namespaces/default/configmaps"
NO_EVENTS = f"{MAPS}?watch=1&labelSelector=none"
ADDRESS_SPACE_GROWTH = 2 << 30  # most of it is reserved for threads, and never used
MEMORY_GROWTH = 48 << 20
HEADERS = 1  # frame types
SETTINGS = 4
PING = 6
CONTINUATION = 9


def status_bytes(pid: int, name: str) -> int:
    return int(re.search(rf"{name}:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10


class Memory:
    """The peak of a process's resident memory, above what it had at first."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self.allowed = MEMORY_GROWTH
        Path(f"/proc/{pid}/clear_refs").write_text("5")  # resets the peak
        self._before = status_bytes(pid, "VmRSS")

    @property
    def growth(self) -> int:
        return status_bytes(self._pid, "VmHWM") - self._before


@pytest.fixture
def member(control):
    return control.members[0]


@pytest.fixture(autouse=True)
def memory(member):
    cap = status_bytes(member.pid, "VmSize") + ADDRESS_SPACE_GROWTH
    resource.prlimit(member.pid, resource.RLIMIT_AS, (cap, resource.RLIM_INFINITY))
    memory = Memory(member.pid)
    yield memory
    assert memory.growth < memory.allowed
    assert member.ask("/readyz")[0] == 200
    assert "Traceback" not in member.text()


@pytest.fixture
async def admin(member):
    async with connected(member.rest, member.tls("admin")) as client:
        await client.ask("GET", "/version")
        yield client


@pytest.fixture
async def stranger(member):
    async with connected(member.rest, member.tls()) as client:
        await client.ping()
        yield client


async def flood(client, data: bytes, times: int) -> None:
    """Send without reading, until the server closes the connection."""
    with suppress(OSError):
        for _ in range(times):
            client.writer.write(data)
            await client.writer.drain()


def cancel_requests(client, count: int) -> None:
    for _ in range(count):
        client.h2.reset_stream(client.start("GET", NO_EVENTS).stream_id, ErrorCodes.CANCEL)


async def test_the_limits_are_announced_before_the_first_request(stranger):
    settings = stranger.h2.remote_settings
    assert (settings.max_concurrent_streams, settings.max_header_list_size) == (limits.MAX_STREAMS, ALL_HEADERS_BYTES)


async def test_all_streams_can_be_watches_and_can_be_cancelled_at_once(admin):
    watches = [admin.start("GET", NO_EVENTS) for _ in range(limits.MAX_STREAMS)]
    await admin.until(lambda: all(watch.status == 200 for watch in watches))
    for watch in watches:
        admin.h2.reset_stream(watch.stream_id, ErrorCodes.CANCEL)
    assert (await admin.ask("GET", MAPS)).status == 200


async def test_a_client_that_ignores_the_limit_on_streams_is_disconnected(stranger):
    stranger.h2.remote_settings[SettingCodes.MAX_CONCURRENT_STREAMS] = 2 * limits.MAX_STREAMS
    stranger.h2.remote_settings.acknowledge()
    stranger.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})  # so that no response completes its stream
    for _ in range(limits.MAX_STREAMS + 1):
        stranger.start("GET", "/version")
    await stranger.until_closed()
    assert stranger.goaway.error_code == ErrorCodes.PROTOCOL_ERROR


async def test_rapid_resets_without_credentials_end_the_connection_early(stranger):
    burst = limits.RESET_BURST // limits.UNAUTHENTICATED_RESET_COST
    cancel_requests(stranger, burst)
    await stranger.ping()
    cancel_requests(stranger, 4 * burst)
    await stranger.until_closed()
    assert stranger.goaway.error_code == ErrorCodes.ENHANCE_YOUR_CALM


async def test_rapid_resets_with_credentials_end_the_connection_later(admin):
    cancel_requests(admin, limits.RESET_BURST)
    await admin.ping()
    cancel_requests(admin, 2 * limits.RESET_BURST)
    await admin.until_closed()
    assert admin.goaway.error_code == ErrorCodes.ENHANCE_YOUR_CALM


async def test_malformed_requests_count_as_resets(stranger):
    for _ in range(limits.MAX_STREAMS):
        stranger.start("GET", "/version", [("connection", "close")])
    await stranger.until_closed()
    assert stranger.goaway.error_code == ErrorCodes.ENHANCE_YOUR_CALM


@pytest.mark.parametrize(
    ("count", "size", "status"),
    [(1, HEADER_BYTES, 200), (250, 10, 200), (1, HEADER_BYTES + 1, 431), (300, 10, 431), (300, 4000, 431)],
)
async def test_headers_over_a_limit_fail_only_their_request(stranger, count, size, status):
    reply = stranger.start("GET", "/version", [("x-filler", "a" * size)] * count)
    await stranger.until(lambda: reply.is_over)
    assert reply.status == status
    assert (await stranger.ask("GET", "/version")).status == 200


async def test_a_header_that_is_repeated_by_its_index_ends_the_connection(stranger):
    stranger.start("GET", "/version", [("x-filler", "a" * 4000)] * 50_000)  # 50 kB that expand to 200 MB
    await stranger.until_closed()
    assert stranger.goaway is not None


async def test_expanding_headers_on_many_streams_end_the_connection(stranger):
    for _ in range(limits.MAX_STREAMS // 4):
        stranger.start("POST", MAPS, [("content-length", "1"), *[("x-filler", "a" * 4000)] * 250], end=False)
    await stranger.until_closed()
    assert stranger.goaway.error_code == ErrorCodes.ENHANCE_YOUR_CALM


@pytest.mark.parametrize("payload", [b"", b"\x00\x01x\x7e" + b"a" * 126], ids=["empty", "headers"])
async def test_headers_that_never_end_end_the_connection(stranger, payload):
    stranger.writer.write(frame(HEADERS, 0, 1))
    await flood(stranger, frame(CONTINUATION, 0, 1, payload) * 10_000, 100)
    await stranger.until_closed()


@pytest.mark.parametrize("data", [frame(PING, 0, 0, bytes(8)), frame(SETTINGS, 0, 0)], ids=["ping", "settings"])
async def test_acknowledgements_that_are_not_read_end_the_connection(stranger, data):
    await stranger.ask("GET", "/version")
    await flood(stranger, data * 10_000, 1000)
    stranger.goaway = "not parsed"
    await stranger.until_closed()


async def test_bodies_without_credentials_have_a_common_limit(stranger):
    stranger.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})  # so that no response completes its stream
    await stranger.ask("HEAD", "/version")
    await stranger.ping()
    for _ in range(250):
        reply = stranger.start("POST", MAPS, [("content-length", "65000")], end=False)
        for _ in range(4):
            stranger.h2.send_data(reply.stream_id, bytes(16_000))
    await stranger.until_closed()
    assert stranger.goaway.additional_data == b"unauthenticated requests use too much memory"


async def test_unread_responses_without_credentials_have_a_common_limit(stranger):
    largest = max(FOLDER.rglob("*.*js"), key=lambda path: path.stat().st_size)
    stranger.h2.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: 0})
    for _ in range(limits.MAX_STREAMS):
        stranger.start("GET", f"/ui/{largest.relative_to(FOLDER)}", [("accept-encoding", "gzip")])
    await stranger.until_closed()
    assert stranger.goaway.error_code == ErrorCodes.ENHANCE_YOUR_CALM


async def test_watches_that_are_not_read_stall_no_other_stream(member, memory):
    """Without a bound, the 20 stalled watches would hold 10 MB each."""
    memory.allowed = 100 << 20  # with the history of these objects
    async with connected(member.rest, member.tls("admin"), window=16 << 10) as client:
        stalled = [await client.watch(f"{MAPS}?watch=1&labelSelector=a{number}!%3Db") for number in range(20)]
        for watch in stalled:
            watch.reading = False
        live = await client.watch(f"{MAPS}?watch=1")
        for number in range(50):
            document = {"metadata": {"name": f"large-{number}"}, "data": {"key": "v" * 200_000}}
            assert (await client.ask("POST", MAPS, document)).status == 201
        await client.until(lambda: live.body.count(b"\n") >= 50)
        assert all(len(watch.body) <= 16 << 10 for watch in stalled)

        stalled[0].reading = True
        client.h2.increment_flow_control_window(WIDE_WINDOW, stalled[0].stream_id)
        await client.until(lambda: len(stalled[0].body) == len(live.body) or stalled[0].is_over)
        assert stalled[0].body == live.body
