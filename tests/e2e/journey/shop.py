"""A Compose project with a migration, a health check and `failure_action: rollback`. Its page is a config."""

from __future__ import annotations

import json
from enum import Enum, auto
from pathlib import Path
from typing import Final

from tests.e2e.journey.applications import HTTP_PORT, IMAGE, PUBLISHED_PORTS
from tests.e2e.journey.record import SHOP

MIGRATION: Final = "migrate"  # a service
MONITOR_S: Final = 15
CRASH_AFTER_S: Final = 8  # it has become healthy by then
SERVE: Final = f"trap 'sleep 3; exit' TERM; httpd -f -p {HTTP_PORT} -h /shop &"  # it serves until the proxies know


class Flaw(Enum):
    MIGRATION_FAILS = auto()
    CRASHES = auto()
    IS_UNHEALTHY = auto()


def log_line(version: str) -> str:
    """What every container of a release prints."""
    return f"this is release {version}."


def compose_file(directory: Path, version: str, flaw: Flaw | None = None) -> Path:
    """Write the file of a release."""
    migration = {
        "image": IMAGE,
        "command": ["sh", "-c", f"echo {log_line(version)}; exit {int(flaw is Flaw.MIGRATION_FAILS)}"],
    }
    end = f"sleep {CRASH_AFTER_S}; exit 1" if flaw is Flaw.CRASHES else "wait"
    health_check = {"test": ["CMD", "false" if flaw is Flaw.IS_UNHEALTHY else "true"], "interval": "3s", "retries": 3}
    update = {"order": "start-first", "failure_action": "rollback", "monitor": f"{MONITOR_S}s"}
    server = {
        "image": IMAGE,
        "restart": "always",
        "command": ["sh", "-c", f"echo {log_line(version)}; {SERVE} {end}"],
        "configs": [{"source": "page", "target": "/shop/index.html"}],
        "depends_on": {MIGRATION: {"condition": "service_completed_successfully"}},
        "healthcheck": health_check,
        "ports": [f"{PUBLISHED_PORTS[SHOP.name]}:{HTTP_PORT}"],
        "deploy": {"update_config": update},
    }
    project = {
        "name": SHOP.namespace,
        "services": {MIGRATION: migration, SHOP.name: server},
        "configs": {"page": {"content": version}},
    }
    (path := directory / "shop.yaml").write_text(json.dumps(project))
    return path
