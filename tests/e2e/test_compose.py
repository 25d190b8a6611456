"""A Compose file of three services, one of them built here: up, changed, down and up again with its data."""

import urllib.request
from collections.abc import Iterator
from contextlib import suppress

import pytest

from tests.e2e.raised import Lab, eventually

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
    shown = visits.steer(*FILE, "ps")
    assert "running (healthy)" in shown
    assert "exited (0)" in shown
    visits.steer(*FILE, "down")
    visits.steer(*FILE, "up", "--detach")
    assert visits.steer(*FILE, *VISIT) == "You are visitor 2\n"
