"""The examples of the SDK's README: each is at most ten lines of work and runs as it stands against the lab."""

from __future__ import annotations

import re
import subprocess
import sys
from collections.abc import Callable, Iterator
from functools import cache

import pytest

from tests.e2e.raised import ROOT, Lab
from tests.patience import PATIENCE_S

EXAMPLES = re.findall(r"^```python\n(.*?)^```", (ROOT / "sdk" / "README.md").read_text(), re.MULTILINE | re.DOTALL)
EXPECTED = (
    ("client.apply(WEB", r"(web-\S+ Running node-\d 10\.244\.\d+\.\d+\n){2}"),
    ("client.patch(", r"Conflict\n"),
    ("client.history(", r"\d+ 20\S+Z user:admin \[.*\]\n(.*\n)*at first: \d+ replicas\n"),
    ("client.logs(", r"guestbook frontend v1 on web-"),
    ("client.list(Node)", r"(node-\d Ready\n){3}"),
    ("client.watch(", r"ADDED tune at \d+\n"),
    ("Cache(client", r"\d+ pods, on node-1: \["),
)


@pytest.fixture(scope="module")
def output_of(lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Callable[[int], str]]:
    """Runs an example at most once, and returns what it printed."""
    directory = tmp_path_factory.mktemp("readme")

    @cache
    def run(number: int) -> str:
        command = [sys.executable, "-W", "error", "-c", EXAMPLES[number]]
        return subprocess.check_output(command, text=True, env=lab.environment, cwd=directory, timeout=PATIENCE_S)

    yield run
    lab.run("delete", "deploy/web", "configmap/tune", "--ignore-not-found", "--no-wait")


def test_every_example_is_tested_and_short() -> None:
    assert len(EXAMPLES) == len(EXPECTED)
    for example, (mark, _) in zip(EXAMPLES, EXPECTED, strict=True):
        assert mark in example
        work = [
            line
            for line in re.sub(r'""".*?"""', "MANIFEST", example, flags=re.DOTALL).splitlines()
            if line.strip() and not re.match(r"from |import |asyncio\.run|async def", line)
        ]
        assert len(work) <= 10


@pytest.mark.parametrize("number", range(len(EXPECTED)), ids=[mark.strip("(") for mark, _ in EXPECTED])
def test_example_runs(output_of: Callable[[int], str], number: int) -> None:
    output_of(0)  # creates the Deployment that later examples use
    assert re.search(EXPECTED[number][1], output_of(number)), output_of(number)
