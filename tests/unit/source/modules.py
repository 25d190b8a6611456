"""The product's source files, for the tests that enforce a rule on all of them."""

import ast
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).parents[3]
PACKAGES = (
    "cli/pytest_steersman",
    "cli/steersman_cli",
    "common/steersman_common",
    "sdk/steersman",
    "control",
    "installer",
    "lab",
    "monitoring",
    "net",
    "node",
)


def modules(*words: str) -> Iterator[tuple[str, ast.Module]]:
    """Yield the name and the syntax tree of each module that contains one of the words."""
    for package in map(ROOT.joinpath, PACKAGES):
        for path in sorted(package.rglob("*.py")):
            text = path.read_text()
            if any(word in text for word in words):
                name = ".".join(path.relative_to(package.parent).with_suffix("").parts)
                yield name.removesuffix(".__init__"), ast.parse(text)
