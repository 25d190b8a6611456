"""Servers on loopback for Discord, Teams, Telegram and ntfy, which show what a person would read.

ntfy is real. The others are mocks that refuse what the services' documentation refuses. Like the real one, the mock for
Teams accepts every request, and drops a bad message afterwards.
"""

from __future__ import annotations

import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

from aiohttp import web

from tests.integration.monitoring.notified import serving, unused_port
from tests.integration.monitoring.promtool import ROOT

NTFY = ROOT / ".tools/ntfy/usr/bin/ntfy"
BOT = "123456:T0KEN-12_345"
CHAT = -1001234567890
TEAMS_BYTES = 28 * 1024


def utf16_length(text: str) -> int:
    return len(text.encode("utf-16-le")) // 2


def rendered(markdown: str) -> str:
    """Links and emphasis lose their marks, and an escaped character its backslash."""
    markup = r"\\(.)|\[([^\]]*)\]\([^)]*\)|\*([^*\n]+)\*|`([^`\n]+)`"
    return re.sub(markup, lambda found: next(filter(None, found.groups()), ""), markdown)


@dataclass
class Chat:
    url: str = ""
    shown: list[str] = field(default_factory=list)

    def read(self) -> list[str]:
        return self.shown

    async def discord(self, request: web.Request) -> web.Response:
        embeds = (await request.json()).get("embeds")
        if not embeds:
            return web.json_response({"message": "Cannot send an empty message", "code": 50006}, status=400)
        (embed,) = embeds
        if utf16_length(embed["title"]) > 256 or utf16_length(embed["description"]) > 4096:
            return web.json_response({"embeds": ["0"]}, status=400)
        self.shown.append(rendered(f"{embed['title']}\n{embed['description']}"))
        return web.Response(status=204)

    async def teams(self, request: web.Request) -> web.Response:
        fits = 2 * utf16_length(await request.text()) <= TEAMS_BYTES
        for attachment in (await request.json()).get("attachments", ()):
            if fits and attachment["contentType"] == "application/vnd.microsoft.card.adaptive":
                text = "\n\n".join(block["text"] for block in attachment["content"]["body"])
                self.shown.append(rendered(re.sub(r"(?<!\n)\n(?!\n)", " ", text)))
        return web.Response(status=202)

    async def telegram(self, request: web.Request) -> web.Response:
        message = await request.json()
        text = message.get("text", "")
        checks = {
            "chat not found": message.get("chat_id") == str(CHAT),
            "message text is empty": text.strip(),
            "message is too long": utf16_length(text) <= 4096,
            "can't parse entities": not (message.get("parse_mode") and re.search(r"[<*_.]", text)),
        }
        for problem, is_fine in checks.items():
            if not is_fine:
                refusal = {"ok": False, "error_code": 400, "description": f"Bad Request: {problem}"}
                return web.json_response(refusal, status=400)
        self.shown.append(text)
        return web.json_response({"ok": True, "result": {"message_id": 1, "chat": {"id": CHAT}}})


class Topic(Chat):
    def read(self) -> list[str]:
        with build_opener(ProxyHandler({})).open(f"{self.url.removeprefix('ntfy+')}/json?poll=1") as lines:
            return [f"{message.get('title')}\n{message['message']}" for message in map(json.loads, lines)]


@asynccontextmanager
async def chat(service: str, directory: Path) -> AsyncIterator[Chat]:
    if service == "ntfy":
        address = f"127.0.0.1:{unused_port()}"
        (directory / "ntfy.yml").write_text(f'listen-http: "{address}"\nvisitor-request-limit-exempt-hosts: 127.0.0.1')
        async with serving(directory / "ntfy.log", f"http://{address}/v1/health", NTFY, "serve", "-c", "ntfy.yml"):
            yield Topic(f"ntfy+http://{address}/outages")
        return
    path, query = {
        "discord": ("/api/webhooks/1/T0KEN-12345", ""),
        "teams": ("/workflows/1/triggers/manual/paths/invoke", "?sp=%2Ftriggers%2Fmanual%2Frun&sig=T0KEN-12345"),
        "telegram": (f"/bot{BOT}/sendMessage", f"?chat_id={CHAT}"),
    }[service]
    mock = Chat()
    app = web.Application()
    app.router.add_post(path, getattr(mock, service))
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    mock.url = f"{service}+http://127.0.0.1:{runner.addresses[0][1]}{path}{query}"
    try:
        yield mock
    finally:
        await runner.cleanup()
