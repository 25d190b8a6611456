"""A scheduled job and an overlapping release, with real containers. The case `pre-start` compares steps with Docker."""

import json
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.e2e.compose import comparison
from tests.e2e.raised import Lab, eventually

pytestmark = [pytest.mark.release, pytest.mark.timeout(600)]

APP = {"image": "cases.test/app", "stop_grace_period": "1s"}
Compose = Callable[..., str]


@pytest.fixture
def compose(lab: Lab, tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Compose]:
    """Run a Compose command. Keyword arguments replace the file's sections first."""
    comparison.write_images(tmp_path / "images.tar")
    lab.steer("image", "load", str(tmp_path / "images.tar"))
    file = tmp_path / "compose.yaml"

    def run(*arguments: str, **sections: object) -> str:
        if sections:
            file.write_text(json.dumps({"volumes": {"data": {}}, **sections}))
        return lab.steer(
            "compose", "-f", str(file), "-p", request.node.name[5:25].replace("_", "-").strip("-"), *arguments
        )

    yield run
    run("down", "--volumes")


def test_a_job_runs_by_hand_and_on_schedule_with_the_network_and_the_volume(compose: Compose) -> None:
    script = "nc web 80 -e true && echo $$WHO >>/data/runs && echo dumped"
    job = APP | {
        "command": ["sh", "-c", script],
        "environment": {"WHO": "schedule"},
        "volumes": ["data:/data"],
        "triggers": {"schedule": ["* * * * *"]},
    }
    compose("up", "--wait", services={"web": APP | {"volumes": ["data:/data"]}}, jobs={"dump": job})
    assert compose("run", "--rm", "-T", "-e", "WHO=hand", "dump") == "dumped\n"
    eventually(lambda: "dumped" in compose("logs", "dump"), "the schedule has fired", within=180)
    assert set(compose("exec", "-T", "web", "cat", "/data/runs").split()) == {"hand", "schedule"}


def test_overlapping_containers_run_on_the_node_of_their_volume(compose: Compose) -> None:
    def web(version: str, ready: str) -> dict[str, object]:
        health = {"test": ready, "interval": "1s", "retries": 1000}
        return APP | {
            "x-overlap": True,
            "environment": {"V": version},
            "volumes": ["data:/data"],
            "healthcheck": health,
        }

    def nodes() -> list[str]:
        return [row["node"] for row in json.loads(compose("ps", "--status", "running", "-o", "json"))["containers"]]

    compose("up", "--wait", services={"web": web("1", "test ! -e /data/question || touch /data/answer")})
    before = nodes()
    # The new container becomes healthy only if the old one answers it through the volume.
    compose("up", "--wait", services={"web": web("2", "touch /data/question && test -e /data/answer")})
    assert nodes() == before
