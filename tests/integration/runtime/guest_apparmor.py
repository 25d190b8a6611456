"""Containers on a kernel with AppArmor. `scripts/check-kernel` runs these."""

from __future__ import annotations

import subprocess
from dataclasses import replace

import pytest

from node.runtime.interface import Exited, RuntimeFailure, Security
from node.runtime.oci import apparmor
from tests.units import as_installed_agent

DEFAULT = Security(apparmor="RuntimeDefault")
CURRENT = ("cat", "/proc/self/attr/current")


def load(profile: str, action: str = "--replace") -> None:
    subprocess.run(as_installed_agent("apparmor_parser", action, "--skip-cache"), input=profile, text=True, check=True)


def run_under(label: str, script: str) -> str:
    command = ["aa-exec", "-p", label, "--", "busybox", "sh", "-c", script]
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout


async def test_only_an_unprivileged_container_that_asks_for_it_gets_the_default_profile(bench):
    assert apparmor.host_problem() == ""
    assert await bench.output_of(*CURRENT, security=DEFAULT) == "steersman-default (enforce)\n"
    assert await bench.output_of(*CURRENT) == "unconfined\n"
    assert await bench.output_of(*CURRENT, security=replace(DEFAULT, privileged=True)) == "unconfined\n"


async def test_the_default_profile_is_loaded_again_after_it_was_removed(bench):
    load(apparmor.default_profile())
    load(apparmor.default_profile(), "--remove")
    security = replace(DEFAULT, allow_privilege_escalation=False)
    assert await bench.output_of(*CURRENT, security=security) == "steersman-default (enforce)\n"


async def test_the_default_profile_denies_mounts_and_allows_ordinary_work(bench):
    script = """
        mount -t tmpfs none /root 2>/dev/null && echo mounted
        echo file >/tmp/file && cat /tmp/file
        echo 500 >/proc/self/oom_score_adj && echo proc
        sleep 600 & cat /proc/$!/environ >/dev/null && echo traced
        kill $! && echo signalled
    """
    security = Security(add_capabilities=("SYS_ADMIN",))
    ordinary = ["file", "proc", "traced", "signalled"]
    assert (await bench.output_of("sh", "-c", script, security=security)).split() == ["mounted", *ordinary]
    confined = replace(security, apparmor="RuntimeDefault")
    assert (await bench.output_of("sh", "-c", script, security=confined)).split() == ordinary


async def test_a_named_profile_is_enforced_and_a_missing_one_stops_the_container(bench):
    security = Security(apparmor="Localhost", apparmor_profile="deny-write")
    load("profile deny-write-not flags=(attach_disconnected) { file, }")
    with pytest.raises(RuntimeFailure, match=r"apparmor profile not found deny-write$") as failure:
        await bench.run("true", security=security)
    assert failure.value.reason == "CreateContainerError"

    load("profile deny-write flags=(attach_disconnected) { file, signal, deny /tmp/** w, }")
    assert "Permission denied" in await bench.output_of("touch", "/tmp/file", security=security)


async def test_a_runtime_with_its_own_profile_can_stop_a_container(bench):
    """AppArmor 4 gives runc and crun profiles, so their signals no longer come from an unconfined process."""
    load("profile crun flags=(attach_disconnected) { capability, file, signal, ptrace, }")
    events = bench.runtime.events()
    container = await bench.run("sh", "-c", "trap 'exit 7' TERM; echo up; sleep 600 & wait", security=DEFAULT)
    await bench.printed(container, "up")
    run_under("crun", f"kill {container.pid}")
    async for event in events:
        if isinstance(event, Exited) and event.container.id == container.id:
            assert event.container.exit.code == 7
            break


@pytest.mark.parametrize("runtime", ["crun", "unconfined"])
def test_processes_under_a_stacked_profile_can_signal_and_trace_each_other(runtime):
    load(apparmor.default_profile())
    load("profile crun flags=(attach_disconnected) { capability, file, signal, ptrace, }")
    script = "cat /proc/self/attr/current; sleep 600 >&- 2>&- & cat /proc/$!/environ >/dev/null && kill $!"
    assert "//&" in run_under(f"{apparmor.DEFAULT_PROFILE}//&{runtime}", script)
