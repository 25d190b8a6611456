"""Runs the commands that messages suggest. tests/unit/source/test_advice.py fails for a suggestion that no test names.

A suggestion is named "MODULE: TEMPLATE": the last two parts of its module's name, and its `shell_command` template.
For `steer why`, whose rules share their commands, MODULE is "why".
"""

from __future__ import annotations

import re
import shlex

from steersman_common.text.shell import shell_command
from tests.e2e.raised import Lab

USAGE_ERROR = "for help and examples"  # in the output of a command that is not valid
VALUE = r"(?:'[^']*'|[\w./:=-]*\w)"


def advised(output: str, suggestion: str) -> list[str]:
    """Return the arguments of the last command in the output that fits a suggestion."""
    pattern = VALUE.join(map(re.escape, suggestion.partition(": ")[2].split("{}")))
    more = rf"(?:(?: \w[\w.-]*)+(?= -n {VALUE}`))?"  # the last value may be a list of names
    commands = re.findall(f"{pattern}{more}(?: -n {VALUE})?", output)
    assert commands, f"{suggestion!r} is not in: {output}"
    return shlex.split(commands[-1])[1:]


def filled(suggestion: str, *values: object, namespace: str = "") -> list[str]:
    """Return the arguments of a suggestion, as its module would build them from these values."""
    return shlex.split(shell_command(suggestion.partition(": ")[2], *values, namespace=namespace))[1:]


def suggested_commands(output: str) -> list[str]:
    """Return the arguments of each `steer` command in the output that has no placeholder, as a line for a shell."""
    commands = []
    for line in output.splitlines():
        commands += re.findall(r"`steer ([^`]+)`", line)
        commands += re.findall(r"(?:^ *|[:$] +)steer ([^`]+?)(?:\.|\. [A-Z].*| \(\w+ ago\))?$", line)
    return [command for command in dict.fromkeys(commands) if not re.search(r"\b[A-Z][A-Z_]+\b", command)]


def follow(lab: Lab, output: str, suggestion: str, *flags: str) -> list[str]:
    """Run a suggested command, which must succeed, and return its arguments. The caller checks its effect."""
    lab.steer(*(arguments := advised(output, suggestion)), *flags)
    return arguments
