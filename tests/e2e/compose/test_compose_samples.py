"""Compose files in the forms that people know best: each is started, asked and removed."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_cli.compose.conversion.convert import convert
from steersman_cli.compose.loading.project import load
from tests.e2e.raised import Lab

SAMPLES = Path(__file__).parent / "samples"
# Name of the file: the service that is asked, and its answer.
ANSWERS = {
    "voting": ("worker", "worker(queue(1) db())"),
    "web-database": ("blog", "blog(db(1 sesame))"),
    "web-cache": ("web", "web(redis(1))"),
    "proxy": ("proxy", "proxy(listen 80 app())"),
    "migrations": ("app", "app(tables)"),
    "monitoring": ("grafana", "grafana(prometheus prometheus(scrape every 5s))"),
    "shared-files": ("cloud", "cloud(indexed)"),
    "stack": ("web", "web(store())"),
    "development": ("app", "app(my change)"),
    "aliases": ("web", "web(db() db())"),
}


@pytest.mark.parametrize("name", ANSWERS)
def test_every_key_of_the_samples_has_an_effect(name: str) -> None:
    project = load([SAMPLES / f"{name}.yaml"], name=name)
    assert convert(project, local=True).left_out == ()


@pytest.mark.parametrize("name", ANSWERS)
@pytest.mark.release
def test_a_sample_answers(lab: Lab, name: str) -> None:
    compose = ("compose", "-f", str(SAMPLES / f"{name}.yaml"), "-p", name)
    service, answer = ANSWERS[name]
    try:
        lab.steer(*compose, "up", "--wait")
        output = lab.steer(
            *compose, "exec", "-T", service, "wget", "-q", "-O", "-", "http://localhost:8000/cgi-bin/ask"
        )
        assert output.strip() == answer
    finally:
        lab.run(*compose, "down", "--volumes")
