"""Runs the pod `prometheus` of an installation as processes on loopback, with the real Prometheus and Alertmanager.

The commands, the flags, the init containers and the restart rules come from the installation's Deployment. Only paths,
ports and intervals differ. Prometheus also scrapes `failing`, for a rule such as a user would add.
"""

from __future__ import annotations

import asyncio
import base64
import re
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import yaml
from aiohttp import web

from steersman_monitoring import manifests
from steersman_monitoring.alertmanager import failures
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.settings import Settings
from tests.integration.monitoring.notified import INSTALLED, hurried, serving, unused_port, version_of

INTERVAL = "200ms"
USERS_RULE = {"alert": "SiteFailing", "expr": "last_over_time(failing[2s]) == 1", "labels": {"severity": "critical"}}
SHORTER_DURATIONS = {"[2m]": "[4s]", "[3m]": "[6s]", "offset 2m": "offset 4s", "offset 150s": "offset 5s"}
SITES = ("a", "b", "c")


class Pod:
    """`failing` has the sites that are failing now."""

    def __init__(self, directory: Path, notifications: Notifications, program: str | Path) -> None:
        self.failing: set[str] = set()
        self.ports = {"prometheus": unused_port(), "alertmanager": unused_port()}
        self._directory = directory
        self._programs = {"prometheus": "prometheus", "alertmanager": program}
        self._running: dict[str, tuple[AsyncExitStack, asyncio.subprocess.Process]] = {}
        image = "alertmanager:v{}.{}".format(*version_of(program))
        documents = manifests.documents(Settings(notifications=notifications, alertmanager_image=image))
        self._objects = {str(manifests.Key.of(document)): document for document in documents}
        self._spec = self._objects["deployment/prometheus"]["spec"]["template"]["spec"]

    def write_files(self, sites_port: int) -> None:
        text = self._objects["configmap/prometheus"]["data"]["prometheus.yml"]
        config = yaml.safe_load(text.replace(":9093", f":{self.ports['alertmanager']}"))
        jobs = [
            job | {"scrape_interval": INTERVAL} for job in config["scrape_configs"] if job["job_name"] == failures.JOB
        ]
        config |= {
            "global": {"scrape_interval": INTERVAL, "evaluation_interval": INTERVAL},
            "rule_files": ["rules.yml"],
            "scrape_configs": [
                *jobs,
                {"job_name": "sites", "static_configs": [{"targets": [f"127.0.0.1:{sites_port}"]}]},
            ],
        }
        text = self._objects["configmap/prometheus-rules"]["data"]["alerts.yml"]
        for duration, shorter in SHORTER_DURATIONS.items():
            text = text.replace(duration, shorter)
        rules = yaml.safe_load(text)["groups"][-1]["rules"]
        own = [
            rule for rule in rules if "alertmanager_notifications" in rule["expr"] or rule.get("alert") == "Watchdog"
        ]
        for rule in own:  # what fires before Prometheus has discovered Alertmanager would wait for a minute
            rule["expr"] = f"({rule['expr']}) and on () last_over_time(failing[2s])"
        secret = self._objects[f"secret/{manifests.ALERTMANAGER_CONFIG}"]["data"]["alertmanager.yml"]
        files = {
            "prometheus.yml": yaml.safe_dump(config),
            "rules.yml": yaml.safe_dump({"groups": [{"name": "all", "rules": [USERS_RULE, *own]}]}),
            "alertmanager.yml": hurried(base64.b64decode(secret).decode()),
        }
        for name, content in files.items():
            (self._directory / name).write_text(content)

    async def serve_sites(self, _request: web.Request) -> web.Response:
        return web.Response(text="".join(f'failing{{site="{site}"}} {int(site in self.failing)}\n' for site in SITES))

    async def start(self) -> None:
        """Start the containers that do not run."""
        if not self._running:
            for container in self._spec.get("initContainers", ()):
                process = await asyncio.create_subprocess_exec(*_local(container["command"]), cwd=self._directory)
                assert await process.wait() == 0
        for container in reversed(self._spec["containers"]):
            name = container["name"]
            if name not in self._running:
                address = f"127.0.0.1:{self.ports[name]}"
                command = [self._programs[name], *_local(container["args"]), f"--web.listen-address={address}"]
                stack = AsyncExitStack()
                server = serving(self._directory / f"{name}.log", f"http://{address}/-/ready", *command)
                self._running[name] = (stack, await stack.enter_async_context(server))

    async def stop(self) -> None:
        """Stop as for a drain or an update."""
        while self._running:
            await self._running.popitem()[1][0].aclose()

    async def crash(self, *, whole: bool) -> None:
        """Kill the whole pod, or Prometheus and what its restart rule takes with it."""
        rules = self._spec["containers"][0].get("restartPolicyRules", ())
        takes_all = whole or any(rule["action"] == "RestartAllContainers" for rule in rules)
        for victim in list(self._running):
            if takes_all or victim == "prometheus":
                stack, process = self._running.pop(victim)
                process.kill()
                await stack.aclose()


def _local(words: list[str]) -> list[str]:
    return [re.sub(r"(^|=)/(etc/\w+/)?", r"\1", word) for word in words]


@asynccontextmanager
async def running(directory: Path, notifications: Notifications, program: str | Path = INSTALLED) -> AsyncIterator[Pod]:
    pod = Pod(directory, notifications, program)
    app = web.Application()
    app.router.add_get("/metrics", pod.serve_sites)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    pod.write_files(runner.addresses[0][1])
    try:
        await pod.start()
        yield pod
    finally:
        await pod.stop()
        await runner.cleanup()
