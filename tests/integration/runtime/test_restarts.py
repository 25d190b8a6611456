"""Neither the agent's end nor containerd's ends a container, hides an exit, or loses output."""

import asyncio
import os
import signal
from dataclasses import replace
from pathlib import Path

import pytest

from steersman.clock import SystemEntropy
from steersman_node.runtime.interface import ConnectionChanged, Exited, LogOptions, ProcessUser
from tests.support.patience import PATIENCE_S, until

# Ten numbered lines a second until TERM, then an exit code that can be told apart from others.
COUNTER = "trap 'exit 9' TERM; i=0; while :; do i=$((i+1)); echo $i; sleep 0.02; done"


async def numbers(runtime, container, until=None):
    found = []
    async for chunk in runtime.logs(container.log_path, LogOptions(follow=until is not None)):
        found += map(int, chunk.splitlines())
        if until is not None and found[-1] >= until:
            break
    return found


def gone(pid):
    return not Path(f"/proc/{pid}").exists()


async def test_a_new_agent_adopts_what_runs_and_no_line_is_missing(bench):
    container = await bench.run("sh", "-c", COUNTER, labels=(("tier", "web"),))
    seen = await numbers(bench.runtime, container, until=5)
    await bench.again()
    await bench.runtime.start()
    assert await bench.runtime.containers() == [container]
    more = await numbers(bench.runtime, container, until=seen[-1] + 10)
    assert more == list(range(1, more[-1] + 1))
    exit_ = await bench.runtime.stop(container.id, PATIENCE_S)
    assert exit_.code == 9


async def test_an_exit_that_no_agent_saw_is_found_with_code_and_output(bench):
    container = await bench.run("sh", "-c", COUNTER)
    await numbers(bench.runtime, container, until=3)
    await bench.again()
    os.kill(container.pid, signal.SIGTERM)
    await until(lambda: gone(container.pid))
    await bench.runtime.start()
    (found,) = await bench.runtime.containers()
    assert (found.exit.code, found.exit.reason, found.pid) == (9, "Error", 0)
    all_numbers = await numbers(bench.runtime, container)
    assert all_numbers == list(range(1, all_numbers[-1] + 1))


@pytest.mark.release
async def test_an_exit_is_remembered_by_later_agents(bench):
    container = await bench.ended("sh", "-c", "exit 4")
    await bench.again()
    await bench.runtime.start()
    assert await bench.runtime.containers() == [container]


@pytest.mark.release
async def test_much_output_while_no_agent_runs_blocks_its_writer_but_is_kept(bench):
    sandbox = await bench.sandbox()
    gate = Path(sandbox.shm) / "gate"
    os.mkfifo(gate)
    container = await bench.run("sh", "-c", "read x < /dev/shm/gate; exec seq 1 500000", sandbox=sandbox)
    await bench.again()
    gate.write_text("go\n")
    await until(lambda: Path(f"/proc/{container.pid}/comm").read_text() == "seq\n")
    await bench.runtime.start()
    assert await numbers(bench.runtime, container, until=500_000) == list(range(1, 500_001))


async def test_containerds_death_ends_no_container_and_hides_no_exit(bench, containerd):
    lives = await bench.run("sh", "-c", COUNTER)
    ends = await bench.run("sleep", "1000")
    events = bench.events()
    containerd.kill()
    assert await anext(events) == ConnectionChanged(False)
    os.kill(ends.pid, signal.SIGKILL)
    await until(lambda: gone(ends.pid))
    containerd.start()
    seen = [await anext(events), await anext(events)]
    assert ConnectionChanged(True) in seen
    (exited,) = [event for event in seen if isinstance(event, Exited)]
    assert (exited.container.id, exited.container.exit.code) == (ends.id, 137)
    (running,) = [c for c in await bench.runtime.containers() if c.running]
    assert running == lives
    more = await numbers(bench.runtime, lives, until=50)
    assert more == list(range(1, more[-1] + 1))
    assert (await bench.runtime.stop(lives.id, PATIENCE_S)).code == 9


@pytest.mark.release
async def test_a_start_that_a_crash_cut_off_leaves_nothing(bench, containerd):
    spec = await bench.spec("sleep", "1000")
    runtime = bench.runtime._creator
    runtime._make_home("cut", spec)
    await runtime._read_user_database(spec.image.chain_id, await runtime._prepare_snapshot("cut", spec))
    await runtime._create_record("cut", spec, 0, None)
    await runtime._prepare_snapshot("orphan", await bench.spec("sleep", "1000", container="orphan"))
    assert set(containerd.layers()) == {"cut", "orphan"}
    await bench.again()
    await bench.runtime.start()
    assert await bench.runtime.containers() == []
    assert containerd.ctr("containers", "ls", "-q").stdout == ""
    assert containerd.layers() == []
    # And the same attempt can be started after all.
    assert (await bench.runtime.start_container(spec)).running


@pytest.mark.release
async def test_what_containerd_makes_for_an_agent_that_died_is_removed_though_it_comes_late(
    bench, containerd, monkeypatch
):
    monkeypatch.setattr("steersman_node.runtime.containers.garbage.SWEEP_S", 0.1)
    spec = await bench.spec("sleep", "1000")
    await bench.again()
    await bench.runtime.start()
    dead = bench.make()  # its calls come when the next agent has looked already
    late = dead._creator
    late._make_home("late", spec)
    await late._read_user_database(spec.image.chain_id, await late._prepare_snapshot("late", spec))
    await late._create_record("late", spec, 0, None)
    await dead.close()
    await until(lambda: containerd.ctr("containers", "ls", "-q").stdout == "" and containerd.layers() == [])


@pytest.mark.release
async def test_a_cancelled_start_is_finished_and_removed_with_its_pod(bench, containerd):
    spec = await bench.spec("sleep", "1000")
    starting = asyncio.create_task(bench.runtime.start_container(spec))
    await asyncio.sleep(0)
    starting.cancel()
    with pytest.raises(asyncio.CancelledError):
        await starting
    await bench.runtime.remove_sandbox(spec.key.pod_uid)
    assert await bench.runtime.containers() == []
    assert containerd.ctr("containers", "ls", "-q").stdout == ""


@pytest.mark.release
async def test_containers_that_end_at_once_are_all_reported(bench):
    entropy = SystemEntropy()
    events = bench.events()
    sandbox = await bench.sandbox()
    started = await asyncio.gather(
        *(bench.run("true", sandbox=sandbox, container=f"c{entropy.suffix()}{n}") for n in range(12))
    )
    ended = {(await anext(events)).container.id for _ in started}
    assert ended == {container.id for container in started}


@pytest.mark.release
async def test_a_container_starts_though_the_last_one_of_its_pod_ends_at_that_moment(bench):
    sandbox = await bench.sandbox()
    for number in range(5):
        last = await bench.run("sleep", "1000", sandbox=sandbox, container=f"last-{number}")
        _, started = await asyncio.gather(
            bench.runtime.remove(last.id), bench.run("sleep", "1000", sandbox=sandbox, container=f"next-{number}")
        )
        assert started.running
        await bench.runtime.remove(started.id)


async def test_a_container_has_its_user_and_stop_signal_also_after_adoption(bench):
    spec = await bench.spec("sleep", "1000")
    security = replace(spec.security, user="1000", group="2000", supplemental_groups=(3000,))
    started = await bench.runtime.start_container(replace(spec, security=security, stop_signal="37"))
    await bench.again()
    await bench.runtime.start()
    (adopted,) = await bench.runtime.containers()
    for container in (started, adopted):
        assert (container.user, container.stop_signal) == (ProcessUser(1000, 2000, (2000, 3000)), "SIGRTMIN+3")
