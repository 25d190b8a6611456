"""No message puts a value into a suggested command without `steersman_common.text.shell`."""

import ast
import re

import pytest

from steersman_cli.main import COMMANDS
from tests.unit.source.modules import modules

# These take their values from the administrator's own flags and hosts, or write help texts and records.
EXEMPT = (
    "steersman_installer",
    "steersman_lab",
    "steersman_monitoring",
    "steersman_node.checks",
    "steersman_cli.commands.objects.label",
    "steersman_cli.commands.access.certificates",
)
UNQUOTED = re.compile(
    rf"\b(?:steer|kubectl|helm) (?:-n|install|upgrade|{'|'.join(COMMANDS)}) (?:(?![.,:;] )[^`\n)])*\0"
)
HARMLESS = re.compile(r"(\w+\.)*([A-Z_0-9]+|\w*revision|undone_by)|(shell_command|shell_join|shlex\.quote)\(.*")


def is_unquoted(node):
    if isinstance(node, ast.Call) and getattr(node.func, "id", "") == "shell_command":
        return isinstance(node.args[0], ast.JoinedStr)
    if not isinstance(node, ast.JoinedStr):
        return False
    parts = (
        part.value if isinstance(part, ast.Constant) else "x" if HARMLESS.fullmatch(ast.unparse(part.value)) else "\0"
        for part in node.values
    )
    return bool(UNQUOTED.search("".join(parts)))


def unquoted():
    for module, tree in modules("steer ", "kubectl ", "helm ", "shell_command"):
        if not module.startswith(EXEMPT):
            yield from (f"{module}:{node.lineno}: {ast.unparse(node)}" for node in filter(is_unquoted, ast.walk(tree)))


def test_every_value_in_a_command_is_quoted():
    found = "\n".join(unquoted())
    assert not found, f"use shell_command:\n{found}"


@pytest.mark.parametrize(
    ("code", "expected"),
    [('f"run `steer why pod/{name}`"', True), ('shell_command(f"rm {x}")', True), ('f"`steer why` for {name}"', False)],
)
def test_the_search(code, expected):
    assert is_unquoted(ast.parse(code, mode="eval").body) is expected
