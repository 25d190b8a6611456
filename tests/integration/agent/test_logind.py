"""The agent's delay lock against the real dbus-daemon and systemd-logind, on a private bus.

logind runs in its own namespaces, with its own /run. The test takes the place of systemd, so nothing is powered off.
"""

from __future__ import annotations

import asyncio
import os
import signal
import subprocess
import tempfile
from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from dbus_fast import Message, MessageType, Variant
from dbus_fast.aio import MessageBus

from steersman_node.pressure.logind import DROP_IN, Logind
from steersman_node.pressure.shutdown import InhibitorError
from tests.support.patience import PATIENCE_S, until

LOGIND = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
SYSTEMD = ("org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager")
JOB = "/org/freedesktop/systemd1/job/1"
BUS_CONFIG = """<busconfig><listen>{address}</listen><auth>EXTERNAL</auth><policy context="default">
<allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>"""
START_LOGIND = """set -e
mount --bind "$1" /run
for directory in /dev /etc/systemd /var/lib/systemd; do mount -t tmpfs tmpfs "$directory"; done
exec /lib/systemd/systemd-logind"""


class Host:
    """A bus, and the part of systemd that logind and the agent call."""

    def __init__(self, directory: Path) -> None:
        self.directory, self.address = directory, f"unix:path={directory}/bus"
        self.drop_in = directory / DROP_IN.relative_to("/")
        self.processes: list[subprocess.Popen[bytes]] = []
        self.powering_off = asyncio.Event()

    async def start_bus(self) -> None:
        config = self.directory / "bus.conf"
        config.write_text(BUS_CONFIG.format(address=self.address))
        self._spawn("dbus-daemon", "--nofork", f"--config-file={config}")
        self.bus = await until(self._connect, "dbus-daemon listens")
        self.bus.add_message_handler(self._answer)
        await self.bus.request_name(SYSTEMD[0])

    async def _connect(self) -> MessageBus | None:
        try:
            return await MessageBus(self.address).connect()
        except (FileNotFoundError, ConnectionRefusedError):  # the socket exists before the daemon listens on it
            return None

    async def start_logind(self) -> None:
        self.drop_in.parent.mkdir(parents=True)
        (self.drop_in.parent / "unattended-upgrades-logind-maxdelay.conf").write_text("[Login]\nInhibitDelayMaxSec=30")
        self._spawn("unshare", "--mount", "--net", "sh", "-c", START_LOGIND, "sh", str(self.directory / "run"))
        async with asyncio.timeout(PATIENCE_S):
            while (await self.call("ListInhibitors")).message_type is MessageType.ERROR:
                await asyncio.sleep(0.05)

    def _spawn(self, *command: str) -> None:
        environment = {"PATH": os.environ["PATH"], "DBUS_SYSTEM_BUS_ADDRESS": self.address}
        self.processes.append(subprocess.Popen(command, env=environment))

    async def call(self, method: str, signature: str = "", *arguments: object) -> Message:
        return await self.bus.call(Message(*LOGIND, method, signature=signature, body=list(arguments)))

    def _answer(self, message: Message) -> Message | None:
        if message.message_type is not MessageType.METHOD_CALL:
            return None
        if message.member == "Get":
            return Message.new_method_return(message, "v", [Variant("s", "loaded")])
        if message.member == "StartUnit":
            self.powering_off.set()
            return Message.new_method_return(message, "o", [JOB])
        if message.member == "KillUnit":
            assert message.body == ["systemd-logind.service", "main", signal.SIGHUP]
            self.processes[-1].send_signal(signal.SIGHUP)
        return Message.new_method_return(message)


@pytest.fixture
async def host() -> AsyncIterator[Host]:
    with tempfile.TemporaryDirectory() as directory:  # the path of a socket must be short
        host = Host(Path(directory))
        try:
            await host.start_bus()
            yield host
            host.bus.disconnect()
            await host.bus.wait_for_disconnect()
        finally:
            for process in reversed(host.processes):
                process.kill()
                process.wait()


async def test_a_power_off_waits_for_the_lock_and_can_be_cancelled(host: Host) -> None:
    await host.start_logind()
    async with asyncio.timeout(PATIENCE_S), Logind.connect(host.address, host.drop_in) as logind:
        assert await logind.allow_delay(20) == 30
        assert not host.drop_in.exists()
        assert await logind.allow_delay(3600) == 3600
        await logind.acquire()
        assert not await logind.is_shutting_down()

        assert (await host.call("PowerOff", "b", False)).message_type is MessageType.METHOD_RETURN
        await logind.changed()
        assert await logind.is_shutting_down()
        assert not host.powering_off.is_set()
        logind.release()
        await host.powering_off.wait()

        await host.bus.send(
            Message.new_signal(*SYSTEMD[1:], "JobRemoved", "uoss", [1, JOB, "poweroff.target", "failed"])
        )
        await logind.changed()
        assert not await logind.is_shutting_down()
        await logind.acquire()
        assert [lock[1] for lock in (await host.call("ListInhibitors")).body[0]] == ["steer-node"]


async def test_a_missing_bus_or_logind_is_named(host: Host) -> None:
    with pytest.raises(InhibitorError, match="cannot connect to the system D-Bus"):
        async with Logind.connect(f"{host.address}-missing", host.drop_in):
            pass
    async with Logind.connect(host.address, host.drop_in) as logind:
        with pytest.raises(InhibitorError, match=r"org\.freedesktop\.login1 was not provided"):
            await logind.allow_delay(20)
