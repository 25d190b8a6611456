"""The code blocks of the README, the tutorial, the guides and the examples, and how a test treats each.

Every `sh` block is run and must succeed. An HTML comment on the line above a block changes that:

    <!-- expect: TEXT -->           the block must also print TEXT
    <!-- until: TEXT -->            it is repeated until it succeeds and prints TEXT; the page tells readers to wait
    <!-- fails: TEXT -->            it must exit with an error and print TEXT
    <!-- keeps running: TEXT -->    it must print TEXT, and is left running until the end of the page
    <!-- not run: REASON -->        it is skipped
    <!-- file: PATH -->             a block in any language is saved under this name

Blocks in other languages are only shown.
"""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = [
    str(page.relative_to(ROOT))
    for pattern in ("README.md", "docs/guides/*.md", "examples/*/README.md", "docs/start/*.md")
    for page in sorted(ROOT.glob(pattern))
]
RULES = ("expect", "until", "fails", "keeps running", "not run", "file")
BLOCK = re.compile(
    r"^(?:<!-- (?P<rule>[^:\n]+): (?P<argument>[^\n]+) -->\n)?```(?P<language>\w*)\n(?P<text>.*?)^```$",
    re.MULTILINE | re.DOTALL,
)


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced code block. `rule` and `argument` are the two parts of the comment above it, or empty."""

    place: str  # PAGE:LINE
    language: str
    text: str
    rule: str
    argument: str

    @property
    def is_run(self) -> bool:
        return self.language == "sh" and self.rule not in ("not run", "file")


def blocks(page: str) -> list[Block]:
    source = (ROOT / page).read_text()
    return [
        Block(place=f"{page}:{len(source[: match.start()].splitlines()) + 1}", **match.groupdict(""))
        for match in BLOCK.finditer(source)
    ]
