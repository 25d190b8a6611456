"""Every link, source path, test and page that the documentation or the source refers to exists."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from steersman.version import VERSION
from steersman_common.pods import podfeatures
from steersman_control.registry import unsupported
from tests.support.releases import RELEASES

ROOT = Path(__file__).resolve().parents[2]
PAGES = sorted(
    {
        page
        for pattern in ("*.md", "[!.]*/*.md", "docs/**/*.md", "examples/**/*.md")
        for page in ROOT.glob(pattern)
        if page.relative_to(ROOT).parts[0] != "build"
    }
)
SOURCE_DIRECTORIES = (
    "ansible",
    "bench",
    "cli",
    "common",
    "storage",
    "control",
    "examples",
    "installer",
    "lab",
    "monitoring",
    "net",
    "node",
    "proto",
    "scripts",
)
SOURCE_SUFFIXES = ("", ".j2", ".js", ".proto", ".py", ".sh", ".toml", ".yaml", ".yml")
TOP_LEVEL = "|".join((*SOURCE_DIRECTORIES, "docs", "sdk", "tests"))

CODE_BLOCK = re.compile(r"^ *```.*?^ *```", re.MULTILINE | re.DOTALL)
LINK = re.compile(r"\]\((?!\w+:)([^)\s]+)\)")
# A whole code span. Placeholders (`node/NAME`) and objects (`node/node-1`) are not paths.
PATH_IN_PAGE = re.compile(rf"`((?!node/node-|lab/lab`)(?:{TOP_LEVEL})/[a-z0-9_./-]*)`")
# In prose, a path is recognizable only by its suffix.
PATH_IN_SOURCE = re.compile(rf"(?<![\w./-])((?:{TOP_LEVEL})/[\w/-]+\.(?:md|py)(?:#[\w-]+)?)(?![\w/])")


def anchors(markdown: str) -> set[str]:
    """The anchors that GitHub generates for a page's headings."""
    seen: Counter[str] = Counter()
    result = set()
    for heading in re.findall(r"^#+ +(.+)$", CODE_BLOCK.sub("", markdown), re.MULTILINE):
        text = re.sub(r"\]\([^)]*\)", "", heading.strip().lower())
        slug = re.sub(r"[^\w\- ]", "", text).replace(" ", "-")
        result.add(f"{slug}-{seen[slug]}" if seen[slug] else slug)
        seen[slug] += 1
    return result


@cache
def anchors_of(page: Path) -> set[str]:
    return anchors(page.read_text())


def exists(target: Path, anchor: str) -> bool:
    return target.exists() and (not anchor or target.suffix != ".md" or anchor in anchors_of(target.resolve()))


def broken_links(page: Path) -> list[str]:
    broken = []
    for link in LINK.findall(CODE_BLOCK.sub("", page.read_text())):
        path, _, anchor = link.partition("#")
        if not exists(page.parent / path if path else page, anchor):
            broken.append(link)
    return broken


def missing_paths(text: str, pattern: re.Pattern[str]) -> list[str]:
    """The paths in a text that do not exist below the project's root."""
    return [name for name in pattern.findall(text) if not exists(ROOT / name.partition("#")[0], name.partition("#")[2])]


def source_files() -> Iterator[Path]:
    """Everything but tests, which make up paths for their fixtures."""
    for name in (".importlinter", "Vagrantfile", "pyproject.toml", "quickstart"):
        yield ROOT / name
    for directory in (*SOURCE_DIRECTORIES, "sdk/steersman"):
        for path in (ROOT / directory).rglob("*"):
            if path.suffix in SOURCE_SUFFIXES and path.is_file() and "_pb2" not in path.name:
                yield path


@cache
def defined_tests() -> frozenset[str]:
    sources = (path.read_text() for path in (ROOT / "tests").rglob("*.py"))
    return frozenset(name for source in sources for name in re.findall(r"def (test_\w+)", source))


def relative(page: Path) -> str:
    return str(page.relative_to(ROOT))


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_links_and_their_anchors_exist(page: Path) -> None:
    assert broken_links(page) == []


@pytest.mark.parametrize("page", PAGES, ids=relative)
def test_paths_and_tests_named_in_a_page_exist(page: Path) -> None:
    text = page.read_text()
    missing = missing_paths(text, PATH_IN_PAGE) + missing_paths(LINK.sub("]", text), PATH_IN_SOURCE)
    for name, wildcard in re.findall(r"`(test_\w+)(\*?)`", text):
        if not (any(test.startswith(name) for test in defined_tests()) if wildcard else name in defined_tests()):
            missing.append(name)
    assert missing == []


def test_pages_and_paths_named_in_the_source_exist() -> None:
    missing = [
        f"{relative(path)} names {name}"
        for path in source_files()
        for name in missing_paths(path.read_text(errors="replace"), PATH_IN_SOURCE)
    ]
    assert not missing, "\n".join(missing)


def test_broken_references_are_detected(tmp_path: Path) -> None:
    page = tmp_path / "page.md"
    page.write_text(
        "# A lab's `--offline` flag\n## Limits\n## Limits\n```\n# comment\n```\n"
        "[a](#a-labs---offline-flag) [b](page.md#limits-1) [c](https://example.com/#x)\n"
        "[d](#comment) [e](page.md#limits-2) [f](other.md)\n"
    )
    assert broken_links(page) == ["#comment", "page.md#limits-2", "other.md"]
    assert missing_paths("`control/steersman_control/raft/` `control/gone/` `node/NAME`", PATH_IN_PAGE) == [
        "control/gone/"
    ]
    text = "see docs/internals/raft.md#gone, docs/internals/raft.md#simulation and net/gone.py."
    assert missing_paths(text, PATH_IN_SOURCE) == ["docs/internals/raft.md#gone", "net/gone.py"]


@pytest.mark.parametrize("page", ["store.md", "raft.md"])
def test_every_guarantee_names_a_test(page: str) -> None:
    text = (ROOT / "docs" / "internals" / page).read_text()
    tables = re.findall(r"^\| Guarantee \|.*\n.*\n((?:\|.*\n)+)", text, re.MULTILINE)
    rows = [row for table in tables for row in table.splitlines()]
    assert rows
    assert [row for row in rows if not re.search(r"`(test_|tests/)", row)] == []


def test_the_limitations_page_is_short() -> None:
    assert len((ROOT / "docs" / "reference" / "limitations.md").read_text().split()) <= 2000


def test_the_reference_lists_every_kind_and_field_without_effect() -> None:
    text = (ROOT / "docs" / "reference" / "feature-gates.md").read_text()
    kinds = {kind for _, kind in unsupported.WITHOUT_CONTROLLER}
    fields = {feature.steps[-1] for feature in podfeatures.FEATURES}
    assert sorted(name for name in kinds | fields if f"`{name}`" not in text) == []


def test_the_list_of_releases_has_every_earlier_version_of_the_changelog() -> None:
    headings = re.findall(r"^## (\d.*)$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    versions = [heading.partition(" ")[0] for heading in headings]
    released = [version for version in versions if version != VERSION]
    assert released
    assert list(RELEASES)[: len(released)] == released


def test_each_version_of_the_changelog_has_its_date() -> None:
    headings = re.findall(r"^## (\d.*)$", (ROOT / "CHANGELOG.md").read_text(), re.MULTILINE)
    assert headings
    for heading in headings:
        assert re.fullmatch(r"[\d.]+ \(\d{4}-\d\d-\d\d\)", heading), "write it as: ## 1.2.3 (YYYY-MM-DD)"


def test_annotations_page_lists_every_name_in_the_source() -> None:
    text = (ROOT / "docs" / "reference" / "annotations.md").read_text()
    sources = (path.read_text() for path in source_files() if path.suffix == ".py")
    names = {name for source in sources for name in re.findall(r'"((?:\w+\.)?steersman\.io/(?!v\d)[\w-]+)"', source)}
    assert names
    assert sorted(name for name in names if not re.search(rf"`{re.escape(name)}[A-Z]*`", text)) == []
