"""Writes a release into a user's directory: the example, the overlay, and the release's changes."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Final

import yaml

from steersman.document import Document
from tests.e2e.compose.exampleimages import EXAMPLE
from tests.e2e.journey.record import SHOP
from tests.e2e.journey.shop.releases import Flaw, Release
from tests.e2e.monitored.applications import host_of

OVERLAY: Final = Path(__file__).with_name("overlay")
MONITOR: Final = "3s"
LONG_MONITOR: Final = "30s"  # a busy machine needs time to notice a crash
MIGRATION: Final = """\
from django.db import migrations
from shop.flaws import migrate

class Migration(migrations.Migration):
    atomic = False
    dependencies = [("shop", "0001_initial")]
    operations = [migrations.RunPython(lambda *_: migrate({seconds}))]
"""


def write(directory: Path, release: Release) -> None:
    """A release that is not built leaves the source as it is, however old."""
    if release.is_built or not directory.exists():
        _write_source(directory, release)
    (directory / "nginx.conf").write_text(_proxy_config(release))
    (directory / "compose.yaml").write_text(json.dumps(_project(release), indent=1))
    (directory / ".env").write_text("DATABASE_PASSWORD=only-a-test\n")


def _write_source(directory: Path, release: Release) -> None:
    shutil.rmtree(directory / "shop", ignore_errors=True)
    for source in (EXAMPLE, OVERLAY):
        shutil.copytree(source, directory, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__"))
    (directory / "shop/image").write_text(str(release.image))
    (directory / "shop/flaw").write_text(release.flaw or "")
    (directory / f"shop/migrations/release_{release.image}.py").write_text(
        MIGRATION.format(seconds=release.migration_s)
    )


def _proxy_config(release: Release) -> str:
    config = (EXAMPLE / "nginx.conf").read_text()
    config = config.replace("listen 80;", f"listen {release.port};")
    config = config.replace("//web:", f"//{release.name_of('web')}:")
    directive = "misspelled" if release.flaw is Flaw.PROXY_CRASHES else "proxy_set_header"
    return config.replace("$host;", f"$host;\n        {directive} Part proxy={release.proxy};")


def _project(release: Release) -> Document:
    example = yaml.safe_load((EXAMPLE / "compose.yaml").read_text())
    services = json.loads(json.dumps(example["services"]))  # without the objects that anchors share
    proxy, web, redis = services["proxy"], services["web"], services["redis"]

    proxy["x-ports"] = [f"{host_of(SHOP.name)}:{release.port}/https"]
    proxy["healthcheck"]["test"] = proxy["healthcheck"]["test"].replace("127.0.0.1", f"127.0.0.1:{release.port}")
    web["healthcheck"]["start_period"] = "5m"
    if release.flaw is Flaw.WEB_HANGS:
        web["healthcheck"] |= {"start_period": "2s", "interval": "1s", "timeout": "1s", "retries": 2}
    del redis["volumes"]  # two names could not share it
    redis["tmpfs"] = ["/data"]

    for name, service in services.items():
        service["networks"] = {"proxy": [release.network], "web": [release.network, "back"]}.get(name, ["back"])
        needed = service.get("depends_on", {})
        service["depends_on"] = {release.name_of(other): condition for other, condition in needed.items()}
        if service["image"] == web["image"]:
            service["working_dir"] = "/app"
            service["environment"] |= {
                "DJANGO_SETTINGS_MODULE": "shop.settings",
                "SETTINGS": str(release.number),
                "REDIS_HOST": release.name_of("redis"),
            }
        if update := service.get("deploy", {}).get("update_config"):
            is_watched = release.flaw in (Flaw.WEB_CRASHES_LATER, Flaw.WORKER_CRASHES)
            update["monitor"] = LONG_MONITOR if is_watched else MONITOR
            if not release.rolls_back:
                del update["failure_action"], update["monitor"]
    return {
        "name": SHOP.namespace,
        "services": {release.name_of(name): service for name, service in services.items()},
        "networks": {release.network: {}, "back": {}},
        "configs": example["configs"],
        "volumes": {"db": {}},
    }
