"""Converts kubectl-style command lines to the order and form that click parses.

get pods -n x -o=yaml --watch=false      ->      -n x get pods -o yaml
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from typing import Final

import click

from steersman_cli.framework.options import DRY_RUN_MODES

# Options of `steer` itself, all with a value.
GLOBAL: Final = (
    "-n",
    "--namespace",
    "--cluster",
    "--config",
    "--kubeconfig",
    "--context",
    "--request-timeout",
    "--as",
    "--as-group",
    "--as-uid",
)
# Further options of `steer` itself. After a command that has an option of the same name, they are the command's.
CONNECTION: Final = (
    "-s",
    "--server",
    "--token",
    "--client-certificate",
    "--client-key",
    "--certificate-authority",
    "--tls-server-name",
    "--insecure-skip-tls-verify",
    "--user",
    "--warnings-as-errors",
    "--cache-dir",
    "--disable-compression",
)
FOREIGN_SYNTAX: Final = ("compose", "lab", "package")  # after these commands, no CONNECTION option is steer's
IMPLIED_VALUES: Final = {"--validate": "strict", "--cascade": "background"}  # kubectl takes these flags without a value


def reorder_arguments(group: click.Group, context: click.Context, words: Sequence[str]) -> list[str]:
    """Rewrite a command line for click: move global options before the command, and normalize `--flag=value`."""
    global_options, rest = _split_global_options(group, context, _with_separator(group, context, words))
    if rest[:1] == ["help"]:  # `help get` means `get --help`
        rest = [*rest[1:], "--help"]
    return global_options + _normalize_flags(group, context, rest)


def _with_separator(group: click.Group, context: click.Context, words: Sequence[str]) -> list[str]:
    """Put `--` before the service of `compose exec` and `compose run`: the options after it are the container's."""
    command: click.Command = group
    path: list[str] = []
    is_value = False
    for index, word in enumerate(words):
        if is_value:
            is_value = False
        elif word == "--" or path[:1] not in ([], ["compose"]):
            break
        elif word.startswith("-"):
            names = (
                name
                for option in command.params
                if isinstance(option, click.Option) and not option.is_flag
                for name in option.opts
            )
            is_value = word in (*GLOBAL, *names)
        elif path in (["compose", "exec"], ["compose", "run"]):
            return [*words[:index], "--", *words[index:]]
        elif isinstance(command, click.Group) and (path or word == "compose"):
            command = command.get_command(context, word) or command
            path.append(word)
        else:
            break
    return list(words)


def _split_global_options(
    group: click.Group, context: click.Context, words: Sequence[str]
) -> tuple[list[str], list[str]]:
    """Global options, which may appear anywhere before `--`, and the rest."""
    global_options: list[str] = []
    rest: list[str] = []
    items = deque(words)
    while items:
        item = items.popleft()
        name, equals, stated = item.partition("=")
        # The remaining words belong to another program, or to `lab`, which has its own options.
        if item == "--" or (item == "lab" and not rest):
            return global_options, [*rest, item, *items]
        if name in CONNECTION and not rest:
            global_options += _connection_words(group, context, item, items)
        elif name in GLOBAL and equals:
            global_options += [name, stated]
        elif item in GLOBAL:
            value = items.popleft() if items else None
            if item == "-n" and rest[:1] == ["compose"] and "logs" in rest and (value or "").isdecimal():
                rest += [item, str(value)]  # Docker Compose's short form of --tail
                continue
            if value is None:
                raise click.BadOptionUsage(item, f"{item} requires an argument", context)
            global_options += [item, value]
        else:
            rest.append(item)
    return global_options, rest


def _normalize_flags(group: click.Group, context: click.Context, words: Sequence[str]) -> list[str]:
    """Rewrite `--flag=true` as `--flag`, `--flag=false` as its negation or nothing, and `-o=yaml` as `-o yaml`."""
    command: click.Command = group
    options: dict[str, click.Option] = {}
    normalized: list[str] = []
    connection: list[str] = []
    postponed: list[str] = []  # in `create --dry-run -o yaml job`, the flags are meant for `job`
    is_foreign = False  # the next words are another program's, as in `exec POD psql --user NAME`
    is_exec = "exec" in words[:1]  # steer's options may follow the pod, as in `exec POD FLAGS -- COMMAND`
    remaining = deque(words)
    while remaining and remaining[0] != "--":
        word = remaining.popleft()
        name = word.partition("=")[0]
        if name in options:
            is_early = isinstance(command, click.Group) and options[name].name in (
                "dry_run",
                "output",
                "template",
                "validate",
            )
            if name == "--dry-run" and "--dry-run-strategy" not in options:  # `package` has Helm's syntax
                option_words = _dry_run_words(options[name], word, remaining)
            else:
                option_words = _option_words(options[name], word, remaining)
            (postponed if is_early else normalized).extend(option_words)
            continue
        # -s could belong to a container's command without --, as in `exec POD curl -s URL`.
        if name in CONNECTION and name != "-s" and words[0] not in FOREIGN_SYNTAX and not is_foreign:
            connection += _connection_words(group, context, word, remaining)
            continue
        normalized.append(word)
        if not word.startswith("-") and command.context_settings.get("allow_interspersed_args") is False:
            is_foreign = not (is_exec and "--" in remaining)
        if not word.startswith("-") and isinstance(command, click.Group):
            command = command.get_command(context, word) or command
            options |= {name: each for each in command.params if isinstance(each, click.Option) for name in each.opts}
            if not isinstance(command, click.Group):
                normalized += postponed
                postponed = []
            is_foreign = not is_exec and bool(command.context_settings.get("ignore_unknown_options"))  # an extension
    return [*connection, *normalized, *postponed, *remaining]


def _connection_words(group: click.Group, context: click.Context, word: str, remaining: deque[str]) -> list[str]:
    """Rewrite one of the `CONNECTION` options."""
    name, equals, _ = word.partition("=")
    option = next(each for each in group.params if isinstance(each, click.Option) and name in each.opts)
    if not (option.is_flag or equals or remaining):
        raise click.BadOptionUsage(word, f"{word} requires an argument", context)
    return _option_words(option, word, remaining)


def _option_words(option: click.Option, word: str, remaining: deque[str]) -> list[str]:
    """Rewrite one option. A separate value is taken from the `remaining` words."""
    name, equals, value = word.partition("=")
    if not equals and name in IMPLIED_VALUES and not option.is_flag and (not remaining or remaining[0].startswith("-")):
        return [f"{name}={IMPLIED_VALUES[name]}"]
    if not equals:
        has_value = not option.is_flag and name != "--server-side"  # in Helm, its value is optional
        return [word, remaining.popleft()] if has_value and remaining else [word]
    if option.is_flag and value in ("true", "false"):
        return [name] if value == "true" else option.secondary_opts[:1]
    return [word] if name.startswith("--") else [name, value]


def _dry_run_words(option: click.Option, word: str, remaining: deque[str]) -> list[str]:
    """Rewrite any spelling of `--dry-run` as the one that a command declares."""
    value = word.removeprefix("--dry-run")
    if not (value or option.is_flag) and remaining and remaining[0] in DRY_RUN_MODES:
        return [word, remaining.popleft()]
    mode = {"": "client", "=true": "client", "=false": "none"}.get(value, value[1:])
    if option.is_flag and mode in DRY_RUN_MODES:
        return [] if mode == "none" else ["--dry-run"]
    return [f"--dry-run={mode}"]
