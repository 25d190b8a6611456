"""A server with Docker joins a cluster as a node. Its project moves, and is recovered on the other node when it dies."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from tests.provisioning.administrator import USER, Administrator
from tests.provisioning.commands import await_output, everywhere, switch_off
from tests.provisioning.movedproject import DIRECTORY, Project, check_out, prepare_server
from tests.provisioning.plays import Site
from tests.support.manual import runbook
from tests.support.restic import create_repository

pytestmark = [pytest.mark.release, pytest.mark.needs("postgresql"), pytest.mark.timeout(2400)]
HOSTS = (1, 1)
SCHEDULE = """
chown -R steersman: /mnt/backups
RESTIC_PASSWORD=test steer backup schedule set @daily --keep 1 --repo /mnt/backups
"""


def test_a_moved_project_is_recovered_on_another_node(site: Site, admin: Administrator, tmp_path: Path) -> None:
    control, server = everywhere(site)
    prepare_server(admin, server, tmp_path)
    docker = Project(admin, server, "docker")
    docker.compose("up --wait")
    docker.await_services()
    docker.write("first")
    data = docker.data()
    network = docker.network()

    created = json.loads(admin.on(control, "steer cluster init -o json"))
    admin.on(server, created["join"]["command"])
    site.on(control, f"cp --archive ~{USER}/.steersman /mnt")
    site.on(server, f"cp --archive /mnt/.steersman ~{USER}")
    admin.on(server, f"cd {DIRECTORY}; docker compose config --images | xargs docker save | steer image load")
    admin.follow(server, runbook("move-from-compose.md", "Move"))
    admin.follow(server, runbook("move-from-compose.md", "Move", 2))
    moved = Project(admin, server, "steer")
    moved.await_services()
    assert moved.data() == data
    assert moved.network() == network
    moved.write("second")
    data = moved.data()

    create_repository(site.lab.shared / "backups", "test")
    admin.follow(control, runbook("backup.md", "A directory on installed machines"))
    await_output(site, control, "steer get nodes", "Ready")
    site.on(control, SCHEDULE)
    switch_off(site, server)
    await_output(site, control, "steer get nodes", "NotReady")
    admin.follow(control, runbook("recover.md", "A node is lost"), {"node-2": server.name})

    check_out(admin, control)
    recovered = Project(admin, control, "steer")
    recovered.await_services()
    assert recovered.data() == data
    assert recovered.network() == network
