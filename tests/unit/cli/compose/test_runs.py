"""How often docker-compose runs to read a project. Each run costs as much as a third of `steer get pods`."""

from pathlib import Path

import pytest

from steersman_cli.compose.loading import _runner, naming, project

OTHER = "services: {db: {image: x, profiles: [data], x-overlap: true}}"
# The file compose.yaml, and the number of runs.
CASES = {
    "plain": ("services: {web: {image: x, command: [echo, hello]}}", 1),
    "merge tag": ("services: {web: {image: x, ports: !reset []}}", 1),
    "env_file": ("services: {web: {image: x, env_file: web.env}}", 2),
    "profiles": ("services: {web: {image: x}, db: {image: x, profiles: [data]}}", 2),
    "escaped key": ('services: {web: {image: x}, db: {image: x, "pro\\x66iles": [data]}}', 2),
    "extension": ("services: {web: {image: x, x-overlap: true}}", 2),
    "include": ("include: [other.yaml]\nservices: {web: {image: x}}", 3),
    "extends": ("services: {web: {extends: {file: other.yaml, service: db}}}", 3),
}


@pytest.mark.parametrize(("text", "expected_runs"), CASES.values(), ids=CASES)
def test_runs_are_skipped_only_if_the_project_stays_the_same(text, expected_runs, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("compose.yaml").write_text(text)
    Path("other.yaml").write_text(OTHER)
    Path("web.env").write_text("A=b")
    runs = []
    run = _runner.DockerCompose._run

    def counted(self, *words, **options):
        runs.append(words)
        return run(self, *words, **options)

    monkeypatch.setattr(_runner.DockerCompose, "_run", counted)

    loaded = project.load(name="shop")

    assert len(runs) == expected_runs
    monkeypatch.setattr(naming, "literal_words", lambda *_: None)
    assert project.load(name="shop") == loaded
