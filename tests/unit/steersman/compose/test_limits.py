"""Compose files that expand are refused before docker-compose reads them."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman.compose import project

ALIASES = "x-0: &a0 [x]\n" + "".join(f"x-{n}: &a{n} [{', '.join([f'*a{n - 1}'] * 9)}]\n" for n in range(1, 12))


def load(directory: Path, text: str) -> project.Project:
    (directory / "compose.yaml").write_text(text)
    return project.load([directory / "compose.yaml"], name="test")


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
