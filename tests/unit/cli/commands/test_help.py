"""The help of every `steer` command: its summary, its options and its examples."""

import inspect
import re
import shlex
import subprocess
import sys
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from steersman_cli.framework.groups import LazyGroup, summary_of
from steersman_cli.main import steer
from tests.support.commandtree import COMMANDS, DISTINCT, GROUPS, parse

SUMMARY_LIMIT = 100  # characters


def examples_of(command: click.Command) -> list[list[str]]:
    """The arguments of each call of `steer` in a command's examples."""
    heading = "Start a cluster" if command is steer else "Examples"
    section = inspect.cleandoc(command.help or "").partition(f"\b\n{heading}:\n")[2].replace("\\\n", " ")
    examples = []
    for line in section.splitlines():
        if not line.startswith(" "):  # a heading, or a sentence after the examples
            continue
        lexer = shlex.shlex(line, posix=True, punctuation_chars=True)
        lexer.whitespace_split = True
        words = list(lexer)
        for start in (i + 1 for i, word in enumerate(words) if word == "steer"):
            arguments = words[start:]
            end = next((i for i, word in enumerate(arguments) if re.fullmatch(r"[()<>|&;]+", word)), len(arguments))
            examples.append(arguments[:end])
    return examples


@pytest.fixture
def any_file_exists(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(click.Path, "convert", lambda self, value, param, ctx: Path(value))


@pytest.mark.usefixtures("any_file_exists")
@pytest.mark.parametrize("path", DISTINCT)
def test_every_command_has_a_summary_help_for_its_options_and_examples_that_parse(path: str) -> None:
    command = DISTINCT[path]
    assert re.fullmatch(rf".{{10,{SUMMARY_LIMIT}}}\.", summary_of(command))
    options = [option for option in command.params if isinstance(option, click.Option) and not option.hidden]
    assert [option.opts for option in options if not re.match(r"[^\[a-z]\S* \S", option.help or "")] == []
    examples = examples_of(command)
    assert examples
    chains = [parse(example) for example in examples]
    assert any(context.command is command for chain in chains for context in chain)


@pytest.mark.parametrize(
    "line",
    ["nosuch", "get pods --nosuch", "cluster snapshot nosuch", "cluster promote", "rollout undo --to-revision x"],
)
def test_a_wrong_example_does_not_parse(line: str) -> None:
    with pytest.raises(click.UsageError):
        parse(line.split())


@pytest.mark.parametrize("path", GROUPS)
def test_groups_list_whole_summaries_on_a_narrow_terminal(path: str) -> None:
    for command in COMMANDS.values():
        command.short_help = None if command.short_help == summary_of(command) and command.help else command.short_help
    result = CliRunner().invoke(steer, [*path.split()[1:], "--help"], terminal_width=60)
    assert result.exit_code == 0
    printed = "".join(result.output.split())
    for subpath, command in COMMANDS.items():
        parent, _, name = subpath.rpartition(" ")
        if parent == path:
            assert name + "".join(summary_of(command).split()) in printed


@pytest.mark.parametrize("path", ["steer", "steer cluster"])
def test_every_command_is_listed_under_one_heading(path: str) -> None:
    group = GROUPS[path]
    assert isinstance(group, LazyGroup)
    listed = [name for names in group.sections.values() for name in names]
    assert sorted(listed) == group.list_commands(click.Context(group))


def test_an_unknown_plug_in_is_listed_last_and_a_missing_one_is_left_out() -> None:
    commands = [click.Command("get", help="Display objects. More text."), click.Command("extra", help="Do more.")]
    group = LazyGroup("steer", commands=commands, sections={"Basic commands": ["get"], "Lab commands": ["lab"]})
    output = CliRunner().invoke(group, ["--help"]).output
    assert "Basic commands:\n  get    Display objects.\n\nOther commands:\n  extra  Do more.\n\nOptions:" in output


def test_help_starts_with_the_first_steps_and_ends_with_the_flags() -> None:
    output = CliRunner().invoke(steer, ["--help"]).output
    parts = [
        "steer cluster init",
        "steer lab up",
        "steer compose up",
        "steer apply",
        "steer why",
        "Basic commands:",
        "Commands for servers:",
        "Commands for labs and tests:",
        "api-versions",
        "--token",
    ]
    assert sorted(parts, key=output.index) == parts


@pytest.mark.parametrize("name", ["create", "list", "describe", "resize", "stop", "start", "delete"])
def test_lifecycle_commands_say_how_they_relate_to_labs(name: str) -> None:
    assert "`steer lab " in " ".join((COMMANDS[f"steer cluster {name}"].help or "").split())


@pytest.mark.parametrize(
    ("typed", "meant"), [("dashboard", "ui"), ("up", "lab up"), ("status", "cluster status"), ("helm", "package")]
)
def test_command_of_another_tool_suggests_ours(typed: str, meant: str) -> None:
    assert f"steer {meant}" in COMMANDS
    assert f"Did you mean this?\n\tsteer {meant}\n" in CliRunner().invoke(steer, [typed]).output


def test_running_a_command_imports_neither_other_commands_nor_plug_ins() -> None:
    script = "import sys; from steersman_cli.main import run; run(['completion', 'fish']); print(*sys.modules)"
    modules = subprocess.check_output([sys.executable, "-c", script], text=True).split()
    assert "steersman_cli.commands.completion" in modules
    assert not {"steersman_cli.commands.objects.get", "steersman_lab"} & set(modules)
