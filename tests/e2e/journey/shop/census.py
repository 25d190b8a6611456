"""Finds the shop's containers among the processes of the hosts, without asking the cluster."""

from __future__ import annotations

import re
from contextlib import suppress
from pathlib import Path

from tests.e2e.raised import Lab


def containers(lab: Lab) -> list[str]:
    """Describe each container by its program and its release, as `Release.containers` does."""
    by_mount_namespace = {}
    for node in lab.nodes:
        for pid, command in lab.processes(node).items():
            process = Path(f"/proc/{pid}")
            with suppress(OSError, LookupError):  # it has exited, or belongs to another application
                by_mount_namespace[(process / "ns/mnt").readlink()] = _describe(process, command)
    return sorted(by_mount_namespace.values())


def _describe(process: Path, command: str) -> str:
    """Raises OSError and LookupError."""
    root = process / "root"
    if command.startswith("nginx"):
        return re.findall(r"proxy=\d+", (root / "etc/nginx/conf.d/default.conf").read_text())[0]
    if command.startswith("redis-server"):
        return "redis"
    if "bin/postgres -D /var/lib/postgresql/data" in command:
        return "db"
    for words, program in (("shop.wsgi", "web"), ("shop.worker", "worker"), ("django migrate", "migrate")):
        if words in command:
            settings = re.findall(r"(?:^|\0)SETTINGS=(\d+)", (process / "environ").read_text())[0]
            return f"{program} image={(root / 'app/shop/image').read_text()} settings={settings}"
    raise LookupError(command)
