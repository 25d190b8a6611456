"""Processes added to running containers."""

import asyncio
import hashlib
import signal

import pytest

from steersman._streamframes import FRAME_BYTES
from steersman_node.runtime.interface import NotFound, RuntimeFailure
from tests.support.patience import PATIENCE_S, until


async def collect(process):
    out = {"stdout": b"", "stderr": b""}
    async for stream, data in process.output():
        out[stream] += data
    return out["stdout"].decode(), out["stderr"].decode(), await process.wait()


@pytest.fixture
async def container(bench):
    return await bench.run("sleep", "1000", env=(("COLOR", "red"),))


async def test_output_is_kept_apart_and_the_code_is_told(bench, container):
    async with await bench.runtime.exec(container.id, ["sh", "-c", "echo $COLOR; echo bad >&2; exit 5"]) as process:
        assert await collect(process) == ("red\n", "bad\n", 5)
    assert [path.name for path in (bench.directory / "containers" / container.id).iterdir() if path.is_dir()] == []


async def test_standard_input_is_read_to_its_end(bench, container):
    data = bytes(range(256)) * 4096  # 1 MiB: more than any pipe holds
    async with await bench.runtime.exec(container.id, ["md5sum"], stdin=True) as process:
        await process.write(data)
        await process.close_stdin()
        out, _, code = await collect(process)
    assert code == 0
    assert out.split()[0] == hashlib.md5(data).hexdigest()


@pytest.mark.release
async def test_much_output_waits_for_its_reader(bench, container):
    async with await bench.runtime.exec(container.id, ["sh", "-c", "head -c 20000000 /dev/zero"]) as process:
        out, _, code = await collect(process)
    assert (len(out), code) == (20_000_000, 0)


async def test_a_terminal_has_a_size_and_echoes(bench, container):
    async with await bench.runtime.exec(container.id, ["sh"], tty=True, stdin=True) as process:
        await process.resize(100, 40)
        await process.write(b"stty size; exit 4\n")
        out, _, code = await collect(process)
    assert "40 100" in out
    assert code == 4


async def test_a_terminal_has_its_size_from_the_first_moment(bench, container):
    async with await bench.runtime.exec(container.id, ["stty", "size"], tty=True, size=(100, 40)) as process:
        assert (await collect(process))[0].strip() == "40 100"


async def test_closing_kills_what_still_runs(bench, container):
    process = await bench.runtime.exec(container.id, ["sleep", "1000"])
    await process.close()
    async with await bench.runtime.exec(container.id, ["ps"]) as listing:
        out, _, _ = await collect(listing)
    assert out.count("sleep 1000") == 1  # the container's own


async def test_closing_kills_a_whole_pipeline_before_its_input_ends(bench, container):
    script = "cat | (echo started; cat >/dev/null; sleep 3000)"
    process = await bench.runtime.exec(container.id, ["sh", "-c", script], stdin=True)
    await anext(process.output())
    await process.close()
    async with await bench.runtime.exec(container.id, ["ps"]) as listing:
        out, _, _ = await collect(listing)
    assert "sleep 3000" not in out


async def test_closing_spares_another_process_that_has_the_same_id(bench, container):
    process = await bench.runtime.exec(container.id, ["sleep", "1000"])
    other = await asyncio.create_subprocess_exec("sleep", "60", start_new_session=True)
    process._pid = other.pid  # as if the ID was reused while containerd was down
    await process.close()
    other.terminate()
    assert await other.wait() == -signal.SIGTERM


@pytest.mark.release
@pytest.mark.parametrize("call", ["Exec", "Start", "Wait", "CloseIO", "Kill", "DeleteProcess"])
async def test_cancellation_during_a_call_to_containerd_leaves_nothing(bench, container, call, monkeypatch):
    async def run_briefly():
        async with await bench.runtime.exec(container.id, ["sleep", "2000"], stdin=True) as process:
            await process.close_stdin()

    tasks = bench.runtime._client.tasks
    original = getattr(tasks, call)

    def call_and_cancel(*arguments, **options):
        asyncio.get_running_loop().call_later(0.005 if call == "Start" else 0, running.cancel)  # after runc has begun
        return original(*arguments, **options)

    monkeypatch.setattr(tasks, call, call_and_cancel)
    running = asyncio.create_task(run_briefly())
    await asyncio.wait({running})
    home = bench.runtime._exec_fifos
    await until(lambda: not list(home.glob("exec-*")), "the FIFOs are removed")
    async with await bench.runtime.exec(container.id, ["ps"]) as listing:
        assert "sleep 2000" not in (await collect(listing))[0]


@pytest.mark.release
async def test_a_child_that_keeps_the_output_open_holds_nobody_up(bench, container):
    async with await bench.runtime.exec(container.id, ["sh", "-c", "sleep 1000 & echo started"]) as process:
        async with asyncio.timeout(PATIENCE_S):
            out, _, code = await collect(process)
    assert (out, code) == ("started\n", 0)


async def test_a_slow_receiver_gets_all_output_of_a_process_that_has_exited(bench, container):
    size = FRAME_BYTES // 2  # little enough for the process to exit while nobody receives
    async with await bench.runtime.exec(container.id, ["head", "-c", str(size), "/dev/zero"]) as process:
        assert await process.wait() == 0
        await until(lambda: not process._open, "the agent has closed the FIFOs")
        out, _, _ = await collect(process)
    assert len(out) == size


async def test_a_missing_program_is_refused_in_runcs_words(bench, container):
    with pytest.raises(RuntimeFailure, match="/no/such/program"):
        await bench.runtime.exec(container.id, ["/no/such/program"])


async def test_an_exited_container_is_refused(bench, container):
    await bench.runtime.stop(container.id, 0)
    with pytest.raises(NotFound, match="has exited"):
        await bench.runtime.exec(container.id, ["true"])


async def test_a_command_that_ends_its_container_has_an_exit_code(bench, monkeypatch):
    """The agent asks for the exit code late, as on a busy host. By then it could have deleted the container's task."""
    container = await bench.run("sh", "-c", "until [ -e /dev/shm/stop ]; do sleep 0.02; done")
    entry = bench.runtime._containers.entries[container.id]
    tasks = bench.runtime._client.tasks
    wait = tasks.Wait

    async def wait_late(*arguments, **options):
        await until(lambda: entry.finishing is not None, "the container has exited")
        await asyncio.wait([entry.finishing], timeout=0.5)
        return await wait(*arguments, **options)

    monkeypatch.setattr(tasks, "Wait", wait_late)
    async with await bench.runtime.exec(container.id, ["sh", "-c", "touch /dev/shm/stop; sleep 1000"]) as process:
        assert await process.wait() == 128 + signal.SIGKILL
    await until(entry.exited.is_set, "the container's exit is recorded")
