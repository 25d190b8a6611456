"""Compose files that expand are refused before docker-compose reads them."""

from __future__ import annotations

import io
import sys
from pathlib import Path

import pytest

from steersman_cli.compose.loading import _limits, _program, project

ALIASES = "x-0: &a0 [x]\n" + "".join(f"x-{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 12))


def load(directory: Path, text: str) -> project.Project:
    (directory / "compose.yaml").write_text(text)
    return project.load([directory / "compose.yaml"], name="test")


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("text", "words"),
    [
        (ALIASES + "services: {web: {image: a}}", "line 7: with its aliases expanded"),
        ("x-a: &a [*a]\nservices: {web: {image: a}}", "contains itself"),
        ("services: {web: {image: a, ports: ['11000-60000']}}", "service web publishes 49001 ports"),
        ("x-a: &a {ports: ['1-65535:1-65535/udp']}\nservices: {web: {<<: *a, image: a}}", "publishes 65535 ports"),
        ("services:\n" + "".join(f"  s{n}: {{ports: ['1-10000']}}\n" for n in range(9)), "publish 90000 ports"),
        ("services: {web: {image: a, ports: ['1-${LAST_PORT:-12001}']}}", "publishes 12001 ports"),
    ],
    ids=["aliases", "cycle", "range", "merged range", "many ranges", "range in a variable"],
)
def test_a_file_that_expands_is_refused(tmp_path: Path, text: str, words: str) -> None:
    with pytest.raises(project.ProjectError, match=words):
        load(tmp_path, text)


def test_ordinary_aliases_and_ranges_are_read(tmp_path: Path) -> None:
    text = "x-a: &a {image: a}\nservices: {web: {<<: *a, ports: ['8000-8099:8000-8099', '20000-60000:80']}}"
    assert len(load(tmp_path, text).services["web"]["ports"]) == 101


@pytest.mark.parametrize(
    "text",
    [
        "include: [sub/aliases.yaml]",
        "include: [{path: [sub/plain.yaml, sub/aliases.yaml]}]",
        "include: [sub/includes.yaml]",
        "include: [{path: sub/plain.yaml}, {path: relative.yaml, project_directory: sub}]",
        "services: {web: {extends: {file: sub/aliases.yaml, service: web}}}",
        "x-a: &a {extends: {file: sub/extends.yaml, service: web}}\nservices: {web: {<<: *a}}",
    ],
)
def test_aliases_in_included_and_extended_files_are_refused(tmp_path: Path, text: str) -> None:
    (tmp_path / "sub").mkdir()
    for name, content in {
        "sub/aliases.yaml": ALIASES + "services: {web: {image: a}}",
        "sub/plain.yaml": "services: {db: {image: a}}",
        "sub/includes.yaml": "include: [aliases.yaml, ../compose.yaml]",
        "sub/extends.yaml": "services: {web: {extends: {file: aliases.yaml, service: web}}}",
        "relative.yaml": "include: [aliases.yaml]",
    }.items():
        (tmp_path / name).write_text(content)
    with pytest.raises(project.ProjectError, match=r"aliases\.yaml: line 7: with its aliases expanded"):
        load(tmp_path, text)


@pytest.mark.release
def test_the_ports_of_a_service_that_is_not_extended_do_not_count(tmp_path: Path) -> None:
    (tmp_path / "base.yaml").write_text("services: {web: {image: a}, other: {image: a, ports: ['1-20000']}}")
    assert list(load(tmp_path, "services: {web: {extends: {file: base.yaml, service: web}}}").services) == ["web"]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux limits another process's memory")
def test_a_file_that_only_docker_compose_finds_cannot_exhaust_the_memory(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_limits, "MEMORY_LIMIT", 128 << 20)
    (tmp_path / "aliases.yaml").write_text(ALIASES + "services: {web: {image: a}}")
    (tmp_path / ".env").write_text("PART=aliases")
    with pytest.raises(project.ProjectError, match="more than 128 MiB of memory"):
        load(tmp_path, "include: ['${PART}.yaml']")


@pytest.mark.parametrize("last_words", ["SIGSEGV: segmentation violation", "runtime/cgo: pthread_create failed"])
def test_each_way_to_die_at_the_memory_limit_is_explained(tmp_path, monkeypatch, last_words) -> None:
    (program := tmp_path / "docker-compose").write_text(f"#!/bin/sh\necho '{last_words}' >&2; exit 2\n")
    program.chmod(0o755)
    monkeypatch.setattr(_program, "find", lambda: program)
    with pytest.raises(project.ProjectError, match="MiB of memory"):
        load(tmp_path, "services: {}")


def nested(levels: int) -> str:
    return "[" * levels + "]" * levels


@pytest.mark.parametrize(
    "text",
    [
        f"x-a: {nested(100)}\nservices: {{web: {{image: a}}}}",
        f"x-a: {nested(50_000)}\nservices: {{web: {{image: a}}}}",
        f"services: {{web: {{image: a, x-a: {nested(150)}}}}}",
        "x-a:\n" + "".join(f"{' ' * level}a:\n" for level in range(1, 1500)),
        "x-0: &a0 []\n" + "".join(f"x-{n}: &a{n} [*a{n - 1}]\n" for n in range(1, 1500)),
    ],
    ids=["just beyond", "beyond libyaml's limit", "in a service", "indented", "through aliases"],
)
@pytest.mark.parametrize("file", ["compose.yaml", "-"])
def test_deep_nesting_is_refused_before_docker_compose_runs(tmp_path, monkeypatch, text: str, file: str) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "stdin", io.StringIO(text))
    monkeypatch.setattr(_program, "find", lambda: pytest.fail("docker-compose has run"))
    (tmp_path / "compose.yaml").write_text(text)
    with pytest.raises(project.ProjectError, match=r"line \d+.*: nested too deeply: the limit is 100 levels"):
        project.load([Path(file)], name="test")


@pytest.mark.release
def test_nesting_up_to_the_limit_is_read(tmp_path: Path) -> None:
    assert "web" in load(tmp_path, f"x-a: {nested(99)}\nservices: {{web: {{image: a}}}}").services


@pytest.mark.release
def test_deep_nesting_is_refused_in_a_file_that_only_docker_compose_finds(tmp_path: Path) -> None:
    (tmp_path / "deep.yaml").write_text(f"services: {{web: {{image: a, x-a: {nested(150)}}}}}")
    with pytest.raises(project.ProjectError, match="nested too deeply"):
        load(tmp_path, "include: ['${UNSET_FILE:-deep.yaml}']")
