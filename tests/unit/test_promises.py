"""The pages lead to tests, files and other pages that there are."""

from __future__ import annotations

import re
from functools import cache
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
PAGES = {page for place in ("*.md", "[!.]*/*.md", "docs/**/*.md", "examples/*/*.md") for page in ROOT.glob(place)}


@cache
def names() -> frozenset[str]:
    """Every test function there is."""
    found = (re.findall(r"def (test_\w+)", path.read_text()) for path in (ROOT / "tests").rglob("*.py"))
    return frozenset(name for each in found for name in each)


@pytest.mark.parametrize(
    "page", ["internals/store.md", "internals/raft.md", "operating/security.md", "internals/architecture.md"]
)
def test_every_test_that_a_page_names_exists(page: str) -> None:
    text = (ROOT / "docs" / page).read_text()
    gone = [path for path in re.findall(r"`(tests/[\w/.]+)`", text) if not (ROOT / path).exists()]
    for name, cut in re.findall(r"`(test_\w+)([…*]?)`", text):
        there = any(test.startswith(name) for test in names()) if cut else name in names()
        if not there:
            gone.append(name)
    assert gone == [], "the page names tests that are not there"


@pytest.mark.parametrize("page", ["internals/store.md", "internals/raft.md"])
def test_every_promise_has_a_test(page: str) -> None:
    rows = [
        line for line in (ROOT / "docs" / page).read_text().splitlines() if line.startswith("| ") and "test" in line
    ]
    promises = [row for row in rows if not row.startswith(("| promise", "| what"))]
    assert len(promises) >= 9
    assert [row for row in promises if not re.search(r"`(test_|tests/)", row)] == []


@pytest.mark.parametrize("page", sorted(PAGES), ids=lambda page: str(page.relative_to(ROOT)))
def test_every_link_leads_somewhere(page: Path) -> None:
    links = re.findall(r"\]\((?!https?:)([^)#\s]+)", page.read_text())
    assert [link for link in links if not (page.parent / link).exists()] == []
