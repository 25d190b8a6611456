"""Confirmation, durations, sizes, output and --dry-run are alike in all commands. The walks parse, and run nothing."""

import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import click
import pytest
import yaml

from steersman_cli.commands.apps.package.options import helm_flags
from steersman_cli.framework import confirmation, units
from steersman_cli.framework.output import print_data
from tests.support.commandtree import COMMANDS, parse

OPTIONS = [(path, each) for path, c in COMMANDS.items() for each in c.params if isinstance(each, click.Option)]


@pytest.fixture(autouse=True)
def nothing_is_required(monkeypatch: pytest.MonkeyPatch) -> None:
    for command in COMMANDS.values():
        for parameter in command.params:
            if parameter.required:
                monkeypatch.setattr(parameter, "required", False)


def options(name: str, or_help: str = "$^") -> list[tuple[str, click.Option]]:
    matches = [
        (path, option)
        for path, option in OPTIONS
        if any(re.fullmatch(name, each) for each in option.opts) or re.search(or_help, option.help or "-")
    ]
    assert matches
    return matches


def parsed(line: str) -> dict[str, Any]:
    return parse(line.split()[1:])[-1].params


def test_every_question_is_skipped_by_yes_and_former_names_are_hidden() -> None:
    for path, option in options("--yes", "[Dd]o not ask"):
        assert all(parsed(f"{path} {name}")["yes"] for name in ("-y", "--yes", *option.opts)), path
        assert option.get_help_record(click.Context(COMMANDS[path]))[0] == "-y, --yes", path


def test_only_one_module_asks_questions() -> None:
    root = Path(__file__).parents[4]
    files = [
        file for part in ("cli", "storage", "lab", "installer", "monitoring") for file in (root / part).rglob("*.py")
    ]
    assert [file.name for file in files if "click.confirm" in file.read_text()] == ["confirmation.py"]


@pytest.mark.parametrize(
    ("connect", "typed", "agrees"), [(os.openpty, b"y\n", True), (os.openpty, b"\n", False), (os.pipe, b"y\n", False)]
)
def test_only_a_yes_in_a_terminal_confirms(monkeypatch, connect, typed: bytes, agrees: bool) -> None:
    reader, writer = connect()[:: 1 if connect is os.pipe else -1]
    with os.fdopen(reader) as stdin, os.fdopen(writer, "wb", 0) as keyboard:
        monkeypatch.setattr(sys, "stdin", stdin)
        keyboard.write(typed)
        if agrees:
            confirmation.confirm("Erase?", yes=False)
        else:
            with pytest.raises(click.ClickException, match="nothing was changed"):
                confirmation.confirm("Erase?", yes=False)


def test_every_duration_takes_units_or_seconds() -> None:
    for path, option in options("--.*(timeout|-period|duration|ttl|interval)", "How long|[Ss]econds"):
        if path != "steer volume trash":  # needs a unit: 3 seconds instead of 3 days would erase data
            for text, seconds in {"90": 90, "2m": 120, "1d1h30m": 91800}.items():
                assert parsed(f"{path} {option.opts[0]} {text}")[option.name] == seconds, path
            with pytest.raises(click.BadParameter, match="write it like 500ms, 10s"):
                parsed(f"{path} {option.opts[0]} soon")


def test_every_size_takes_units() -> None:
    for path, option in options("--(.*bytes|.*size|memory|disk)"):
        if not option.hidden and not path.endswith("autoscale"):  # that also takes a percentage
            expected = 1024 if option.type is units.MEBIBYTES else 2**30
            assert parsed(f"{path} {option.opts[0]} 1Gi")[option.name] in (expected, "1Gi"), path
            for text in ("big", "512m", "-1Gi"):
                with pytest.raises(click.BadParameter, match="not a size"):
                    parsed(f"{path} {option.opts[0]} {text}")


def test_every_preview_is_a_dry_run_in_any_spelling() -> None:
    for path, option in options("--(dry-run|check|preview|plan|simulate)"):
        assert option.hidden or option.opts == ["--dry-run"], path
        for value in ("", "=client", "=server", "=true", "=none", "=false"):
            flags = parsed(f"{path} --dry-run{value}")
            mode = (helm_flags(flags) if "dry_run_strategy" in flags else flags)["dry_run"]
            assert (mode in ("none", False)) == (value in ("=none", "=false")), (path, value)
        if path != "steer package uninstall":  # Helm refuses it
            with pytest.raises(click.UsageError):
                parsed(f"{path} --dry-run=maybe")


def test_every_output_option_takes_json_and_yaml() -> None:
    for path, _ in options("-o|--output|--format|--json"):
        if path not in ("steer image save", "steer config get-contexts"):  # as in Docker and kubectl
            only_json = re.match("steer (package|ui|replay|compose watch)", path)  # Helm prints YAML for `package`
            for output in ("json",) if only_json else ("json", "yaml"):
                contexts = parse([*path.split()[1:], "-o", output])
                assert output in [context.params.get("output") for context in contexts], path


def test_yaml_output_has_the_data_of_json_output(capsys) -> None:
    print_data("yaml", {"names": ("no", "1e3", "a\nb"), 1: None})
    assert yaml.safe_load(capsys.readouterr().out) == {"names": ["no", "1e3", "a\nb"], "1": None}


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("create --dry-run=server secret generic a", {"dry_run": "server"}),
        ("create --dry-run -o yaml deployment a", {"output": "yaml", "dry_run": "client"}),
        ("create --dry-run -f job", {"dry_run": "client", "files": ("job",)}),
        ("apply --dry-run client set-last-applied", {"dry_run": "server"}),
        ("delete --dry-run pod a", {"dry_run": "server", "what": ("pod", "a")}),
        ("delete --dry-run none pod a", {"dry_run": "none", "what": ("pod", "a")}),
        ("apply --field-manager --dry-run", {"dry_run": "none", "field_manager": "--dry-run"}),
        ("package install --server-side --dry-run", {"dry_run": True}),
        ("delete --grace-period -1", {"grace_period": -1}),
        ("delete --grace-period 100ms", {"grace_period": 1}),
        ("lab up --timeout 1e3", {"timeout": 1000}),
        ("logs --since= --limit-bytes 0", {"since": None, "limit_bytes": 0}),
        ("policy apply --memory 64 --timeout 0.5", {"memory": 64, "timeout": 0.5}),
    ],
)
def test_ambiguous_and_released_spellings(line: str, expected: dict[str, Any]) -> None:
    assert expected.items() <= parsed(f"steer {line}").items()


@pytest.mark.parametrize(
    ("line", "code", "message"),
    [
        ("version --client <&- >&-", 0, ""),
        ("nosuch 2>&-", 1, ""),
        ("version --client", 1, ""),
        ("config", 1, ""),
        ("nosuch 2>&1", 1, ""),
        ("config >/dev/full", 1, "error: [Errno 28] No space left on device\n"),
    ],
)
def test_an_unusable_standard_stream_causes_no_traceback(line: str, code: int, message: str) -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer) as broken_pipe:
        command = ["sh", "-c", f'"$0" -E -m steersman_cli {line}', sys.executable]
        result = subprocess.run(command, stdout=broken_pipe, stderr=subprocess.PIPE, text=True, check=False)
    assert (result.returncode, result.stderr) == (code, message)
