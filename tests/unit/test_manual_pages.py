"""No code block escapes the tests that follow the manual."""

from __future__ import annotations

import ast

import pytest

from steersman_lab.topology import LAB_REGISTRY
from tests.check.machine import source_files
from tests.support.manual import PAGES, ROOT, RULES, RUNBOOKS, Block, blocks, runbook


@pytest.mark.parametrize("page", [*PAGES, *(f"docs/operating/{page}" for page in RUNBOOKS)])
def test_no_block_is_skipped_by_mistake(page: str) -> None:
    source, parsed = (ROOT / page).read_text(), blocks(page)
    assert source.count("```") == 2 * len(parsed), "a block is not closed"
    assert source.count("<!--") == sum(block.rule in RULES for block in parsed), "a comment is no rule above a block"
    assert [block.place for block in parsed if block.language in ("", "bash", "shell", "console")] == [], "write ```sh"
    assert [
        block.place for block in parsed if block.language != "sh" and block.rule not in ("", "file", "not run")
    ] == []


@pytest.fixture(scope="module")
def followed() -> set[Block]:
    """The blocks that the tests on installed hosts ask for."""
    calls = []
    for path in ROOT.glob("tests/provisioning/*.py"):
        for node in ast.walk(ast.parse(path.read_text())):
            if isinstance(node, ast.Call) and ast.unparse(node.func) == "runbook":
                calls.append(node)
    return {runbook(*map(ast.literal_eval, call.args)) for call in calls}


@pytest.mark.parametrize("page", RUNBOOKS)
def test_each_block_of_a_runbook_is_either_run_or_marked(page: str, followed: set[Block]) -> None:
    for block in blocks(f"docs/operating/{page}"):
        if block in followed:
            assert not block.rule, f"{block.place}: delete the comment, because the block's test decides what to expect"
        else:
            assert block.rule == "not run", f"{block.place}: run it in tests/provisioning, or add <!-- not run: WHY -->"


def test_no_page_or_example_names_the_registry_that_only_labs_have() -> None:
    files = source_files("README.md", "quickstart", "ansible", "docs", "examples", "monitoring")
    assert [file for file in files if LAB_REGISTRY.encode() in (ROOT / file).read_bytes()] == []
