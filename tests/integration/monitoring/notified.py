"""Runs the real Alertmanager, and a web server and a mail server on loopback that record what it sends."""

from __future__ import annotations

import asyncio
import email
import email.policy
import io
import json
import re
import socket
import subprocess
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass, field
from email.message import Message
from pathlib import Path
from typing import Any

from aiohttp import ClientError, ClientSession, web

from steersman_monitoring.alertmanager import configuration, testalert, versions
from steersman_monitoring.alertmanager.configuration import Notifications
from tests.integration.monitoring.promtool import ROOT
from tests.support.patience import PATIENCE_S

JSON = {"Content-Type": "application/json"}
INSTALLED = "prometheus-alertmanager"  # 0.25 on Debian 12
CURRENT = ROOT / ".tools/prometheus-alertmanager/usr/bin/prometheus-alertmanager"


@dataclass
class Inbox:
    """`posts` has the requests' bodies by path. A path that starts with one of `refused` gets a 404 that quotes it."""

    url: str = ""
    mail_port: int = 0
    refused: tuple[str, ...] = ("/refuse",)
    greeting: bytes = b"220 ready\r\n"
    posts: dict[str, list[Any]] = field(default_factory=lambda: defaultdict(list))
    mails: list[Message] = field(default_factory=list)
    commands: list[str] = field(default_factory=list)
    connections: list[asyncio.StreamWriter] = field(default_factory=list)

    def hang_up(self) -> None:
        """Close the mail server's connections. Alertmanager does not exit while it waits for one."""
        self.greeting = b""
        for connection in self.connections:
            connection.close()

    def mail_url(self, login: str = "", host: str = "127.0.0.1") -> str:
        return f"smtp://{login}{host}:{self.mail_port}?from=steer@example.com&to=ops+night@example.com&starttls=false"

    async def serve_post(self, request: web.Request) -> web.Response:
        if request.path.startswith(self.refused):
            return web.Response(status=404, text=f"no_service at {request.path}")
        self.posts[request.path].append(await request.json())
        return web.Response(text="ok")

    async def serve_mail(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        replies = {"EHLO": b"250-hello\r\n250 AUTH PLAIN", "AUTH": b"235 welcome", "QUIT": b"221 bye"}
        self.connections.append(writer)
        writer.write(self.greeting)
        with suppress(ConnectionError):
            while self.greeting and (command := (await reader.readline()).decode().strip()):
                self.commands.append(command)
                if command == "DATA":
                    writer.write(b"354 go on\r\n")
                    data = await reader.readuntil(b"\r\n.\r\n")
                    self.mails.append(email.message_from_bytes(data[:-3], policy=email.policy.default))
                writer.write(replies.get(command[:4], b"250 ok") + b"\r\n")
        writer.close()


@asynccontextmanager
async def inbox(mail_host: str = "127.0.0.1") -> AsyncIterator[Inbox]:
    received = Inbox()
    app = web.Application()
    app.router.add_post("/{path:.*}", received.serve_post)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    received.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    mail = await asyncio.start_server(received.serve_mail, mail_host, 0)
    received.mail_port = mail.sockets[0].getsockname()[1]
    try:
        yield received
    finally:
        mail.close()
        await runner.cleanup()


@dataclass(frozen=True)
class Alertmanager:
    port: int
    log: Path
    notifications: Notifications

    async def post(self, *alerts: dict[str, Any]) -> None:
        async with ClientSession(raise_for_status=True) as session:
            await session.post(
                f"http://127.0.0.1:{self.port}/api/v2/alerts",
                data=io.BytesIO(json.dumps(alerts).encode()),
                headers=JSON,
            )

    async def test(self) -> list[str]:
        """Return the errors of `steer monitoring test`."""

        async def read_log() -> list[str]:
            return self.log.read_text().splitlines()

        return [delivery.error for delivery in await testalert.send(self.port, read_log, self.notifications, "here")]


def hurried(config: str) -> str:
    """Make Alertmanager wait a second wherever it would wait up to a minute."""
    return re.sub(r"(group_wait|group_interval|repeat_interval): (10s|30s|45s|1m)\n", r"\1: 1s\n", config)


def unused_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as unused:
        return unused.getsockname()[1]


@asynccontextmanager
async def serving(log: Path, ready_url: str, *command: str | Path) -> AsyncIterator[asyncio.subprocess.Process]:
    """Run a server in the directory of its log, from when it answers."""
    with log.open("w") as output:
        process = await asyncio.create_subprocess_exec(*command, cwd=log.parent, stderr=output)
    try:
        async with asyncio.timeout(PATIENCE_S), ClientSession(raise_for_status=True) as session:
            while True:
                assert process.returncode is None, log.read_text()
                with suppress(ClientError):
                    await session.get(ready_url)
                    break
                await asyncio.sleep(0.05)
        yield process
    finally:
        with suppress(ProcessLookupError):
            process.terminate()
        await process.wait()


def version_of(program: str | Path) -> versions.Version | None:
    return versions.parse(subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout)


@asynccontextmanager
async def alertmanager(
    directory: Path, notifications: Notifications, program: str | Path = INSTALLED
) -> AsyncIterator[Alertmanager]:
    """Run Alertmanager with an installation's flags. It waits a second where it would wait 10 to 45."""
    text = re.sub(r"group_wait: (10|45)s", "group_wait: 1s", configuration.render(notifications))
    text = re.sub(r"(group_wait: 1s\n +group_interval:) 30s", r"\1 1s", text)
    (directory / "alertmanager.yml").write_text(text)
    port, log = unused_port(), directory / "log"
    flags = ("--config.file=alertmanager.yml", "--storage.path=data", f"--web.listen-address=127.0.0.1:{port}")
    async with serving(log, f"http://127.0.0.1:{port}/-/ready", program, *flags, *configuration.FLAGS):
        yield Alertmanager(port, log, notifications)
