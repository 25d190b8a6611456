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
    "storage/steersman_storage",
    "control/steersman_control",
    "installer/steersman_installer",
    "lab/steersman_lab",
    "monitoring/steersman_monitoring",
    "net/steersman_net",
    "node/steersman_node",
)


def sources() -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each module."""
    for package in map(ROOT.joinpath, PACKAGES):
        for path in sorted(package.rglob("*.py")):
            name = ".".join(path.relative_to(package.parent).with_suffix("").parts)
            yield name.removesuffix(".__init__"), path.read_text()


def modules(*words: str) -> Iterator[tuple[str, ast.Module]]:
    """Yield the name and the syntax tree of each module that contains one of the words."""
    for name, text in sources():
        if any(word in text for word in words):
            yield name, ast.parse(text)
