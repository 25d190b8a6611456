"""The code blocks of the manual, and how a test treats each.

In `PAGES`, every `sh` block is run and must succeed. An HTML comment on the line above a block changes that:

    <!-- expect: TEXT -->           the block must also print TEXT
    <!-- until: TEXT -->            it is repeated until it succeeds and prints TEXT; the page tells readers to wait
    <!-- fails: TEXT -->            it must exit with an error and print TEXT
    <!-- keeps running: TEXT -->    it must print TEXT, and is left running until the reader has finished
    <!-- not run: REASON -->        it is skipped
    <!-- file: PATH -->             a block in any language is saved under this name, in the working directory

Blocks in other languages are only shown.

Each section of the `RUNBOOKS` needs its own situation, such as a dead node. A test in `tests/provisioning` sets that up,
and gets the block from `runbook`. Every block of these pages, in any language, needs such a call or the comment `not run`.

`newcomer.py` follows the README, the tutorial and the guide to Ingresses: in a lab with
`tests/e2e/clients/test_readme.py`, and on installed hosts with `test_archive.py`. `tests/e2e/clients/test_manual.py`
runs the other pages of `docs/start` and `docs/guides`, and the examples' READMEs. The runbooks run on installed hosts.
So does the guide to deploying.
"""

from __future__ import annotations

import re
import textwrap
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = [
    str(page.relative_to(ROOT))
    for pattern in ("README.md", "docs/guides/*.md", "examples/*/README.md", "docs/start/*.md")
    for page in sorted(ROOT.glob(pattern))
]
README = "README.md"
TUTORIAL = "docs/start/tutorial.md"
INGRESS_GUIDE = "docs/guides/ingress.md"
DEPLOY_GUIDE = "docs/guides/deploy.md"  # it needs a server, so `tests/provisioning` follows it
FIRST_HOUR = (
    README,
    TUTORIAL,
    INGRESS_GUIDE,
)  # `newcomer.py` follows these pages in one go, the others are tested alone
RUNBOOKS = (
    "backup.md",
    "move-from-compose.md",
    "reboots.md",
    "recover.md",
    "recover-control-plane.md",
    "restore.md",
)
RULES = ("expect", "until", "fails", "keeps running", "not run", "file")
BLOCK = re.compile(
    r"^(?: *<!-- (?P<rule>[^:\n]+): (?P<argument>[^\n]+) -->\n)? *```(?P<language>\w*)\n(?P<text>.*?)^ *```$",
    re.MULTILINE | re.DOTALL,
)
HEADING = re.compile(r"^#+ (.+)$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced code block. `rule` and `argument` are the two parts of the comment above it, or empty."""

    place: str  # PAGE:LINE
    heading: str  # the nearest one above the block
    language: str
    text: str
    rule: str
    argument: str

    @property
    def is_run(self) -> bool:
        return self.language == "sh" and self.rule not in ("not run", "file")


def blocks(page: str) -> list[Block]:
    source = (ROOT / page).read_text()
    parsed = []
    heading = ""
    prose_start = 0
    for match in BLOCK.finditer(source):
        if headings := HEADING.findall(source, prose_start, match.start()):
            heading = headings[-1]
        prose_start = match.end()
        line = len(source[: match.start()].splitlines()) + 1
        parts = match.groupdict("") | {"text": textwrap.dedent(match["text"])}
        parsed.append(Block(place=f"{page}:{line}", heading=heading, **parts))
    return parsed


def runbook(page: str, heading: str, number: int = 1) -> Block:
    """Return a block of a page in `docs/operating`. `number` counts the blocks under that heading."""
    section = [block for block in blocks(f"docs/operating/{page}") if block.heading == heading]
    assert len(section) >= number, f"{page} has no block {number} under the heading {heading!r}"
    return section[number - 1]
