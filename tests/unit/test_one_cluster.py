"""The manual describes one cluster, whichever version created it. Help texts are checked in the generated references."""

from __future__ import annotations

import re

import pytest

from tests.check.machine import source_files
from tests.support.releases import RELEASES, ROOT

PAGES = sorted(source_files("README.md", "SECURITY.md", "CONTRIBUTING.md", "ansible/*.md", "docs/*.md", "sdk/*.md"))
ABOUT_VERSIONS = ("docs/operating/upgrade.md", "docs/operating/older-data.md")
# A measured figure names the version that was measured.
MEASURED = re.compile(r"release candidate of|^docs/reference/performance\.md: ")
OLD_VERSION = re.compile(rf"(?<![\w.])v?({'|'.join(map(re.escape, RELEASES))})(?!\.?\w)")
SECOND_BEHAVIOUR = re.compile(
    r"\bwithout (the|this|that) \[?default\b|\bwith the \[?default\]?(\(\S+\))? `[a-z-]+`"
    r"|\b(in|only) (new|upgraded) clusters\b|\ban upgraded cluster\b|steer cluster defaults",
    re.IGNORECASE,
)


def lines_with(pattern):
    return [
        f"{page}: {line}"
        for page in PAGES
        if page not in ABOUT_VERSIONS
        for line in (ROOT / page).read_text().splitlines()
        if pattern.search(line)
    ]


def test_only_the_pages_on_upgrades_and_measured_figures_name_an_old_version():
    assert set(ABOUT_VERSIONS) < set(PAGES)
    lines = [line for line in lines_with(OLD_VERSION) if not MEASURED.search(line)]
    assert lines == [], f"move these to the changelog, or to one of {ABOUT_VERSIONS}"


def test_no_page_describes_a_cluster_without_a_default():
    assert lines_with(SECOND_BEHAVIOUR) == []


@pytest.mark.parametrize(
    ("pattern", "line", "is_found"),
    [
        (OLD_VERSION, "The agent is older than 0.7.0.", True),
        (OLD_VERSION, "Listen on 10.0.7.0, with kube-vip 0.7.0rc1", False),
        (SECOND_BEHAVIOUR, "Without the [default](upgrade.md#defaults) `kubelet-rules`, pods start", True),
        (SECOND_BEHAVIOUR, "In new clusters, the trash is on.", True),
        (SECOND_BEHAVIOUR, "A claim with the default class is a directory.", False),
    ],
)
def test_the_patterns_find_what_they_are_meant_for(pattern, line, is_found):
    assert bool(pattern.search(line)) == is_found
