"""The commands of the guides work as they stand. `tests/support/manual.py` says how pages mark them.

A user with sudo types them on the workstation of a test world. All pages share one lab.
`test_readme.py` has the pages of the first hour.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_lab.topology import Topology
from steersman_monitoring.manifests import GRAFANA_IMAGE, PROMETHEUS_IMAGE
from steersman_monitoring.targets import POOLS
from tests.e2e.hosts.workstation import UID, USER, Workstation, workstation
from tests.e2e.monitored.programs import stand_in
from tests.e2e.raised import ROOT, STEER
from tests.support import copies
from tests.support.manual import DEPLOY_GUIDE, FIRST_HOUR, PAGES, blocks
from tests.support.reader import Reader

# Plain `./check` runs only these pages.
SAMPLED_PAGES = ("docs/guides/keep-data.md", "docs/guides/steer.md", "docs/start/install.md")
# The pages' lab is called `lab`, and so may be a developer's. This `steer` directs `steer lab` at the test's own lab.
# Other commands are forked from a process that has imported everything, which saves CPU time.
STEER_SCRIPT = """\
#!/bin/sh
[ "$1" = lab ] || exec {forked} "$@"
command=$2; shift 2
exec {steer} lab "$command" --name {lab} "$@"
"""


@pytest.fixture(scope="module")
def station() -> Iterator[Workstation]:
    with workstation() as started:
        yield started


@pytest.fixture(scope="module")
def lab_name(station: Workstation) -> str:
    return station.new_lab()


@pytest.fixture(scope="module")
def reader(station: Workstation, lab_name: str) -> Iterator[Reader]:
    reader = Reader(station, f"{station.home}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}")
    targets = [{"scrapePool": pool, "health": "up"} for pool in POOLS]
    answer = {"status": "success", "data": {"activeTargets": targets, "resultType": "vector", "result": []}}
    prometheus = stand_in(9090, "/-/ready", "/api/v1/targets", "/api/v1/query", answer=json.dumps(answer))
    station.world.images.add(PROMETHEUS_IMAGE, prometheus)
    station.world.images.add(GRAFANA_IMAGE, stand_in(3000, "/api/health", "/api/datasources/uid/prometheus/health"))
    shutil.copytree(ROOT / "examples", reader.clone / "examples")
    os.chown(reader.clone, UID, UID)
    # What adduser does, and `steer image build` needs.
    station.world.run("sh", "-c", f"echo {USER}:300000:65536 | tee -a /etc/subuid /etc/subgid")
    forked, server = copies.start(station.home.parent, station.command(PATH=reader.path))
    try:
        os.chown(station.home.parent / copies.SOCKET, UID, UID)
        script = STEER_SCRIPT.format(forked=shlex.quote(str(forked)), steer=shlex.quote(str(STEER)), lab=lab_name)
        reader.open_terminal()
        reader.save(station.home / "bin" / "steer", script)
        yield reader
    finally:
        copies.end(server)


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, marks=[] if page in SAMPLED_PAGES else [pytest.mark.release])
        for page in PAGES
        if page not in (*FIRST_HOUR, DEPLOY_GUIDE) and any(block.is_run for block in blocks(page))
    ],
)
def test_the_commands_of_a_page_work(reader: Reader, lab_name: str, page: str) -> None:
    if not Topology(lab_name).directory.exists():  # a page may delete the lab, and a failure does
        reader.station.lab_up(lab_name, "--control", "1", "--nodes", "2")
    try:
        reader.open_terminal()
        reader.follow(blocks(page))
    except BaseException:
        print(reader.station.run(STEER, "describe", "pods", "--all-namespaces").stdout)
        # What the page left behind must not fail the next one.
        reader.station.output("sudo", STEER, "lab", "down", "--name", lab_name)
        raise
