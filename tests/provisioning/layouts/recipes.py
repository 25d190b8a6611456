"""Runs the recipes of the manual's page on networks as they are written.

The first line of each `sh` block says where it runs, such as `# On the VPS`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

from steersman_lab.topology import Host
from tests.provisioning.layouts.layout import Layout
from tests.support import manual

PAGE = "docs/operating/networks.md"
TOKEN_PLACEHOLDER = "steer1-…"
WORKSTATION = "your workstation"


def steps(heading: str) -> list[tuple[str, str]]:
    """The place and the script of each block between this heading and the next."""
    section = []
    for block in manual.blocks(PAGE):
        if block.is_run and block.heading == heading:
            match = re.fullmatch(r"# On ([^\n]+)\n(.*)", block.text, re.DOTALL)
            assert match, f"{block.place}: the block does not say where it runs"
            section.append((match[1], match[2]))
    assert section, f"{PAGE} has no commands under the heading {heading!r}"
    return section


def follow(layout: Layout, heading: str, places: Mapping[str, Sequence[Host]]) -> str:
    """Run a section's blocks in order, and return their output. The workstation is the outside client."""
    output = ""
    for place, script in steps(heading):
        filled = script.replace(TOKEN_PLACEHOLDER, layout.token()) if TOKEN_PLACEHOLDER in script else script
        for host in [None] if place == WORKSTATION else places[place]:
            output += layout.on(host, filled)
    return output
