"""Envoy runs without root."""

from __future__ import annotations

from pathlib import Path

import aiohttp
import pytest

from steersman_node.envoy import sandbox
from steersman_node.envoy.program import bundled_envoy
from tests.integration.envoy.conftest import Node, echo
from tests.support.patience import until
from tests.unit.control.ingress.asking import ingress, rule


def status_of(pid: int) -> dict[str, str]:
    lines = (line.partition(":") for line in Path(f"/proc/{pid}/status").read_text().splitlines())
    return {name: value.split()[0] for name, _, value in lines if value.split()}


def files_of(pid: int) -> Path:
    return Path(f"/proc/{pid}/root")


@pytest.mark.release
async def test_an_envoy_without_a_sandbox_is_reported(
    node: Node, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_node.envoy.manager.CHECK_PERIOD_S", 0.1)
    monkeypatch.setattr(
        "steersman_node.envoy.process.module_command",
        lambda _name, _folder, _namespaces, _root, *command: list(command),
    )
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/")))
    await node.until(session, lambda status, _: status == 200)
    await until(lambda: node.events, "it is reported")
    assert [reason for reason, _ in node.events] == ["ProxyRunsAsRoot"]


async def test_envoy_is_confined_and_can_reopen_its_log(
    node: Node, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/", host="new.example")))
    await node.until(session, lambda status, _: status == 200, headers={"host": "new.example"})
    process = node.proxy.process
    status = status_of(process.pid)
    assert (status["Uid"], status["Gid"], status["Seccomp"], status["NoNewPrivs"]) == ("60999", "60999", "2", "1")
    assert int(status["CapEff"], 16) == int(status["CapBnd"], 16) == sum(1 << bit for bit in sandbox.CAPABILITIES)
    assert not (files_of(process.pid) / "etc/passwd").exists()
    assert not node.events

    monkeypatch.setattr("steersman_node.envoy.process.MAX_ACCESS_LOG_BYTES", -1)
    await process.rotate_log()
    monkeypatch.undo()
    await node.until(session, lambda status, _: status == 200, "/after-rotation", headers={"host": "new.example"})
    await process.ask("/reopen_logs", method="POST")  # which flushes them
    await node.until(
        session, lambda *_: "/after-rotation" in (process.folder / "access.log").read_text(), f"/{'x' * 8000}"
    )


async def test_another_envoy_is_confined_too_and_reported_if_it_exits(
    node: Node, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr("steersman_node.envoy.manager.CHECK_PERIOD_S", 0.1)
    node.proxy._program = program = tmp_path / "proxy"
    node.service("web", await node.backend(echo))
    node.serve(ingress(rule("/")))
    await until(lambda: node.events, "the failed start is reported")
    assert f"{program} (--envoy-path) is missing" in node.events[0][1]
    program.symlink_to("/bin/false")
    await until(lambda: "(--envoy-path) exited" in node.events[-1][1], "the exit is reported")
    program.unlink()
    program.symlink_to(bundled_envoy())
    await node.until(session, lambda status, _: status == 200)
    assert status_of(node.proxy.process.pid)["Uid"] == "60999"
