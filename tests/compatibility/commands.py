"""The commands, options and arguments of `steer`, `steer-control` and `steer-node` that their references show."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import click

REMEDY = "keep its name and meaning, and make new parameters optional"


def entries() -> dict[str, Any]:
    from steersman_cli.main import steer
    from steersman_control.main import main as control
    from steersman_node.main import main as node

    programs = {"steer": steer, "steer-control": control, "steer-node": node}
    return {key: facts for name, program in programs.items() for key, facts in _command(program, name)}


def _command(command: click.Command, path: str) -> Iterator[tuple[str, Any]]:
    context = click.Context(command, info_name=path)
    yield path, {"does": "group" if isinstance(command, click.Group) else "command"}
    arguments = 0
    for parameter in command.params:
        info = parameter.to_info_dict()
        if info["param_type_name"] == "argument":  # positional, so its name is free to change
            arguments += 1
            yield f"{path} <{arguments}>", _parameter(info)
        elif not info["hidden"]:
            facts = _parameter(info)
            yield from ((f"{path} {name}", facts) for name in (*info["opts"], *info["secondary_opts"]))
    if isinstance(command, click.Group):
        for name in command.list_commands(context):
            subcommand = command.get_command(context, name)
            assert subcommand is not None, f"{path} lists {name} and does not have it"
            if not subcommand.hidden:
                yield from _command(subcommand, f"{path} {name}")


def _parameter(info: dict[str, Any]) -> dict[str, Any]:
    """Return the properties of a parameter that affect users. Empty and false properties are omitted."""
    kind = info["type"]
    default = info["default"]
    facts = {
        "takes": "nothing" if info.get("is_flag") or info.get("count") else kind["name"],
        "choices": [str(choice) for choice in kind.get("choices", ())],
        "values": info["nargs"] if info["nargs"] != 1 else None,
        "repeatable": info["multiple"] or info.get("count"),
        "required": info["required"],
        "default": [*map(str, default)]
        if isinstance(default, tuple)
        else default
        if isinstance(default, int | float | None)
        else str(default),
    }
    return {name: value for name, value in facts.items() if value not in (None, False, "", [])}


def broken(old: dict[str, Any], new: dict[str, Any]) -> str:
    """Return why a change invalidates an existing command line or alters its meaning, or ""."""
    if gone := set(old.get("choices", ())) - set(new.get("choices", old.get("choices", ()))):
        return f"it does not take {', '.join(sorted(gone))} any more"
    if new.get("required") and not old.get("required"):
        return "it is required now"
    if old.get("repeatable") and not new.get("repeatable"):
        return "it cannot be repeated any more"
    if old.get("values") != new.get("values") and new.get("values") != -1:
        return f"it took {old.get('values', 1)} values and takes {new.get('values', 1)}"
    if (old.get("takes") == "nothing") != (new.get("takes") == "nothing"):
        return f"it took {old.get('takes')} and takes {new.get('takes')}"
    if _promised(old.get("default")) != _promised(new.get("default")) and not old.get("required"):
        return f"its default was {old.get('default')!r} and is {new.get('default')!r}"
    return ""


def _promised(default: object) -> object:
    """The tag of a default image follows the release."""
    return default.partition(":")[0] if isinstance(default, str) and default.startswith("docker.io/") else default


def unexpected(key: str, facts: dict[str, Any], recorded: dict[str, Any]) -> str:
    """Return why a new parameter breaks existing command lines, or ""."""
    command = key.rpartition(" ")[0]
    return (
        "it is required, and command lines of released versions lack it"
        if facts.get("required") and command in recorded
        else ""
    )
