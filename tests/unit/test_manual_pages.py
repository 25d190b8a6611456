"""The pages that `tests/e2e/clients/test_manual.py` follows mark their code blocks correctly."""

from __future__ import annotations

import pytest

from lab.topology import LAB_REGISTRY
from tests.check.parts import source_files
from tests.support.manual import PAGES, ROOT, RULES, blocks


@pytest.mark.parametrize("page", PAGES)
def test_no_block_is_skipped_by_mistake(page: str) -> None:
    source, parsed = (ROOT / page).read_text(), blocks(page)
    assert source.count("```") == 2 * len(parsed), "a block is indented or not closed"
    assert source.count("<!--") == sum(block.rule in RULES for block in parsed), "a comment is no rule above a block"
    assert [block.place for block in parsed if block.language in ("", "bash", "shell", "console")] == [], "write ```sh"
    assert [block.place for block in parsed if block.language != "sh" and block.rule not in ("", "file")] == []


def test_no_page_or_example_names_the_registry_that_only_labs_have() -> None:
    files = source_files("README.md", "quickstart", "ansible", "docs", "examples", "monitoring")
    assert [file for file in files if LAB_REGISTRY.encode() in (ROOT / file).read_bytes()] == []
