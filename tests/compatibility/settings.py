"""The installed programs, the entry-point groups for plug-ins, and the settings of `lab.yaml` and Ansible.

The keys of configuration files are checked by `tests/unit/test_configuration_files.py`, which reads a sample of each
file.
"""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import click
import yaml

from steersman_cli.framework.groups import ExtensibleGroup
from steersman_cli.main import steer

REMEDY = "keep its name and default"
ROOT = Path(__file__).resolve().parents[2]
ROLES = ("steersman", "control", "node", "monitoring")


def entries() -> dict[str, Any]:
    interface: dict[str, Any] = {}
    for project in ("pyproject.toml", "sdk/pyproject.toml"):
        for script in tomllib.loads((ROOT / project).read_text())["project"]["scripts"]:
            interface[f"program {script}"] = "installed"
    interface.update((f"entry points {group}", "read") for group in _groups(steer))
    vagrantfile = (ROOT / "Vagrantfile").read_text()
    for name, default in re.findall(r'^  "(\w+)" => ("[^"]*"|\d+|false|\{\}),', vagrantfile, re.MULTILINE):
        interface[f"lab.yaml {name}"] = yaml.safe_load(default)
    for role in ROLES:
        defaults = yaml.safe_load((ROOT / "ansible" / "roles" / role / "defaults" / "main.yml").read_text())
        interface.update((f"inventory {name}", value) for name, value in defaults.items() if "{{" not in str(value))
    return interface


def _groups(group: click.Group) -> Iterator[str]:
    """Yield the entry-point groups from which a command and its subcommands load plug-ins."""
    context = click.Context(group)
    if isinstance(group, ExtensibleGroup):
        yield group.extensions
    for name in group.list_commands(context):
        command = group.get_command(context, name)
        if isinstance(command, click.Group):
            yield from _groups(command)


def broken(old: Any, new: Any) -> str:
    """Return why a change breaks existing installations, or ""."""
    return "" if old == new else f"its default was {old!r} and is {new!r}"
