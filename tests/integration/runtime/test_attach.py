"""Clients attached to containers, and connections into pods' networks."""

import asyncio
import contextlib

import pytest

from steersman_node.host.connections import DialError, dial
from steersman_node.runtime.interface import FirstClient, NotFound
from steersman_node.runtime.stdio.logs import TAP_BYTES
from tests.support.patience import PATIENCE_S


async def first_output(attached, wanted):
    """Read until some output was seen."""
    seen = b""
    async with asyncio.timeout(PATIENCE_S):
        async for _, data in attached.output():
            seen += data
            if wanted in seen:
                return seen
    raise AssertionError(f"{wanted!r} was not seen in {seen!r}")


async def rest_of(attached):
    out = b""
    async with asyncio.timeout(PATIENCE_S):
        async for _, data in attached.output():
            out += data
    return out


async def test_input_that_is_taken_once_ends_with_its_client(bench):
    container = await bench.run("sh", "-c", "cat; echo done", stdin=True, stdin_once=True)
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"hello\n")
        await attached.close_stdin()
        assert await rest_of(attached) == b"hello\ndone\n"
    assert await bench.text(container) == "hello\ndone\n"  # attached or not, it is in the log


async def test_who_started_a_container_to_talk_to_it_misses_no_word(bench):
    container = await bench.run("sh", "-c", "echo welcome; cat", stdin=True, stdin_once=True)
    await bench.printed(container, "welcome")
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.close_stdin()
        assert await rest_of(attached) == b"welcome\n"


async def test_the_end_of_input_detaches_a_client_and_leaves_the_container_running(bench):
    container = await bench.run("cat", stdin=True)
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"hello\n")
        await first_output(attached, b"hello\n")
        await attached.close_stdin()
        assert await rest_of(attached) == b""
    assert (await bench.runtime.containers())[0].running


async def test_input_that_is_kept_survives_its_clients_and_the_agent(bench):
    container = await bench.run("cat", stdin=True)
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"one\n")
        await first_output(attached, b"one\n")
    await (await bench.again()).runtime.start()
    (container,) = await bench.runtime.containers()
    assert container.running
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"two\n")
        await first_output(attached, b"two\n")
    assert (await bench.runtime.containers())[0].running


async def test_a_terminal_is_shared_by_all_who_attach(bench):
    container = await bench.run("sh", stdin=True, tty=True)
    async with (
        await bench.runtime.attach(container.id, stdin=True) as writer,
        await bench.runtime.attach(container.id) as watcher,
    ):
        assert writer.tty
        await writer.resize(101, 33)
        await writer.write(b"stty size\n")
        for one in (writer, watcher):
            assert b"33 101" in await first_output(one, b"33 101")


async def test_a_slow_client_holds_the_container_back_and_loses_nothing(bench):
    size = 20_000_000
    container = await bench.run("sh", "-c", f"read go; head -c {size} /dev/zero | tr '\\0' x", stdin=True)
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"go\n")
        tap = attached._tap
        async with asyncio.timeout(PATIENCE_S):
            while tap.backlog <= TAP_BYTES:  # what is read for the client is bounded
                await asyncio.sleep(0.01)
        assert tap.backlog <= TAP_BYTES + (64 << 10)
        assert container.running
        got = 0
        async with asyncio.timeout(PATIENCE_S):
            async for _, data in attached.output():
                got += len(data)
    assert got == size


async def test_a_first_client_gets_the_output_of_a_container_that_has_exited(bench):
    client = FirstClient(False, asyncio.get_running_loop().create_future())
    await bench.ended("printf", r"a\r\n\0", first_client=client)
    async with client.attachment.result() as attached:
        assert await rest_of(attached) == b"a\r\n\0"


async def test_a_container_that_exits_with_full_pipes_loses_nothing(bench):
    client = FirstClient(False, asyncio.get_running_loop().create_future())
    script = "dd if=/dev/zero bs=4096 2>/dev/null & sleep 0.8; grep wchar /proc/$(pidof dd)/io >&2"
    await bench.ended("sh", "-c", script, first_client=client)
    output = {"stdout": b"", "stderr": b""}
    async with client.attachment.result() as attached:
        async for stream, data in attached.output():
            output[stream] += data
    assert len(output["stdout"]) >= int(output["stderr"].split()[1])


async def test_a_client_that_leaves_without_reading_holds_nobody_back(bench):
    events = bench.events()
    container = await bench.run("sh", "-c", "read go; head -c 10000000 /dev/zero | tr '\\0' x", stdin=True)
    async with await bench.runtime.attach(container.id, stdin=True) as attached:
        await attached.write(b"go\n")
        await anext(attached.output())
    async with asyncio.timeout(PATIENCE_S):
        ended = (await anext(events)).container
    assert (ended.id, ended.exit.code) == (container.id, 0)


async def test_an_ended_container_cannot_be_attached_to(bench):
    container = await bench.ended("true")
    with pytest.raises(NotFound, match="has exited"):
        await bench.runtime.attach(container.id)


async def test_a_container_added_later_sees_the_processes_of_its_target(bench):
    sandbox = await bench.sandbox()
    await bench.run("sleep", "4711", sandbox=sandbox)
    shown = await bench.output_of("ps", sandbox=sandbox, container="debugger", target="main")
    assert "sleep 4711" in shown
    assert "sleep 4711" not in await bench.output_of("ps", sandbox=sandbox, container="apart")


async def test_a_container_added_later_needs_no_running_target_if_the_pod_shares_its_processes(bench):
    sandbox = await bench.sandbox(share_pid=True)
    await bench.ended("true", sandbox=sandbox)
    assert "/pause" in await bench.output_of("ps", sandbox=sandbox, container="debugger", target="main")


async def test_a_port_is_dialled_inside_the_pod_and_refusals_say_what_each_address_did(bench):
    sandbox = await bench.sandbox()
    container = await bench.run("sh", "-c", "echo ready; nc -l -p 8080 -e cat", sandbox=sandbox)
    await bench.printed(container, "ready")
    loop = asyncio.get_running_loop()
    async with asyncio.timeout(PATIENCE_S):
        while True:  # it says so before it listens
            with contextlib.suppress(DialError):
                sock = await dial(sandbox.netns, ("127.0.0.1", "::1"), 8080)
                break
            await asyncio.sleep(0.02)
    with sock:
        await loop.sock_sendall(sock, b"echo")
        assert await loop.sock_recv(sock, 16) == b"echo"
    with pytest.raises(DialError, match=r"IPv4: dial 127.0.0.1:9: connection refused.*IPv6"):
        await dial(sandbox.netns, ("127.0.0.1", "::1"), 9)
