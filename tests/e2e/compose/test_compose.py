"""A Compose file of three services, one of them built here: up, changed, down and up again with its data."""

import json
import urllib.request
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.e2e.raised import Lab, eventually

pytestmark = pytest.mark.release

FILE = ("compose", "-f", "examples/compose/compose.yaml", "-p", "visits")
VISIT = ("exec", "-T", "web", "wget", "-q", "-O", "-", "http://localhost:8000/")


def answer() -> bytes:
    """What this machine's browser would show."""
    with suppress(OSError), urllib.request.urlopen("http://127.0.0.1:8088/", timeout=5) as page:
        return page.read()
    return b""


@pytest.fixture
def visits(lab: Lab) -> Iterator[Lab]:
    yield lab
    lab.run(*FILE, "down", "--volumes")


def test_a_compose_file_runs_and_keeps_its_data(visits: Lab) -> None:
    assert "web: http://127.0.0.1:8088" in visits.steer(*FILE, "up", "--detach")
    assert eventually(answer, "the page") == b"You are visitor 1\n"  # on this machine, at the port that the file names
    shown = visits.steer(*FILE, "ps", "--all")
    assert "running (healthy)" in shown
    assert "exited (0)" in shown
    visits.steer(*FILE, "down")
    visits.steer(*FILE, "up", "--detach")
    assert eventually(lambda: visits.steer(*FILE, *VISIT), "the page") == "You are visitor 2\n"


def test_a_container_that_writes_to_a_bind_mount_stops_before_its_successor_starts(lab: Lab, tmp_path: Path) -> None:
    script = "trap 'sleep 1; echo stop >>/data/log; exit' TERM; echo start >>/data/log; sleep 3600 & wait"
    file, log = tmp_path / "compose.yaml", tmp_path / "data" / "log"
    compose = ("compose", "-f", str(file), "-p", "successors")
    try:
        for version in (1, 2):
            service = {"image": "busybox", "command": ["sh", "-c", script], "volumes": ["./data:/data"]}
            file.write_text(json.dumps({"services": {"db": {**service, "environment": {"VERSION": version}}}}))
            lab.steer(*compose, "up", "--detach")
            eventually(
                lambda version=version: log.exists() and log.read_text().count("start") == version, "it has started"
            )
        lab.steer(*compose, "restart")
        eventually(lambda: log.read_text().count("start") == 3, "it has restarted")
        assert log.read_text().split() == ["start", "stop", "start", "stop", "start"]
    finally:
        lab.run(*compose, "down")
