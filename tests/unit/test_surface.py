"""Programs written for a released version work with this one: nothing that they can use is gone or means something else."""

from __future__ import annotations

from functools import cache
from types import ModuleType

import click
import pytest

from steersman.deprecation import renamed_parameters
from tests.compatibility import commands, protocol, rest, sdk, surface


@cache
def present(name):
    return surface.PARTS[name].entries()


@pytest.mark.parametrize("name", surface.PARTS)
def test_what_a_released_version_offers_works_on(name):
    part = surface.PARTS[name]
    lost = surface.lost(part, surface.recorded(name), present(name))
    listing = "".join(f"\n  {key}: {why}" for key, why in lost.items())
    assert not lost, f"programs that use released versions would break:{listing}\nTo mend it, {part.REMEDY}"


@pytest.mark.parametrize("name", surface.PARTS)
def test_the_record_has_what_is_new(name):
    before = surface.recorded(name)
    after = surface.grown(surface.PARTS[name], before, present(name))
    lacks = "".join(f"\n  {key}" for key, value in after.items() if before.get(key) != value)
    assert not lacks, f"run scripts/record-surface and commit tests/compatibility/{name}.yaml, which lacks:{lacks}"


def lost(part: ModuleType, before, now):
    return surface.lost(part, before, now)


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        ("(name, *, limit=1)", "(name, *, limit=1, more=None)", ""),
        ("(name, limit=1)", "(name, size=1, *, limit=1)", ""),  # renamed, the old name kept
        ("(name, *, limit)", "(name, *, limit=1)", ""),
        ("(name)", "(name, **more)", ""),
        ("(name, limit=1)", "(name)", "limit is gone"),
        ("(name)", "(name, kind)", "kind must be given"),
        ("(name, limit=1)", "(name, limit=2)", "default of limit was 1 and is 2"),
        ("(name, kind)", "(kind, name)", "name is not parameter 1"),
        ("(name, limit=1)", "(name, *, limit=1)", "limit is not parameter 2"),
        ("(name)", "async (name)", "was a function and is async"),
        ("class ApiError (name)", "class (name)", "was class ApiError"),
        ("property", "(name)", "was a property"),
    ],
)
def test_a_function_may_take_more_and_never_less(old, new, why):
    broken = sdk.broken(old, new)
    assert why in broken
    assert bool(why) == bool(broken)


def test_a_parameter_that_was_renamed_by_the_helper_is_not_lost():
    before = "(what, timeout=30)"
    now = sdk._description(renamed_parameters(timeout="timeout_s")(lambda what, timeout_s=30: what), "")
    assert sdk.broken(before, now) == ""
    assert sdk.broken(before, "(what, timeout_s=30)") == "the parameter timeout is gone"


def test_a_command_line_that_was_right_stays_right():
    before = {
        "steer get": {"does": "command"},
        "steer get --output": {"takes": "text"},
        "steer get --watch": {"takes": "nothing"},
    }
    assert lost(commands, before, before | {"steer get --new": {"takes": "text"}}) == {}
    assert lost(commands, before, {key: before[key] for key in list(before)[:2]}) == {"steer get --watch": "it is gone"}
    required = {"steer get --new": {"takes": "text", "required": True}}
    assert "required" in lost(commands, before, before | required)["steer get --new"]
    assert (
        lost(commands, before, before | {"steer find": {"does": "command"}, "steer find <1>": {"required": True}}) == {}
    )
    chosen = {"steer get --watch": {"takes": "text"}}
    assert "took nothing and takes text" in lost(commands, before, before | chosen)["steer get --watch"]


def test_an_option_that_got_a_further_name_is_there_under_each():
    option = click.Option(["--a-new-and-longer-name", "--old", "-o"], default="x")
    found = dict(commands._command(click.Command("get", params=[option]), "get"))
    assert found.keys() == {"get", "get --a-new-and-longer-name", "get --old", "get -o"}


def test_messages_and_kinds_keep_what_they_had():
    assert protocol.broken("3 string", "4 string") == "it was 3 string and is 4 string"
    pods = {"kind": "Pod", "verbs": ["get", "list"], "short": ["po"]}
    assert rest.broken(pods, pods | {"verbs": ["get", "list", "watch"], "categories": ["all"]}) == ""
    assert rest.broken(pods, pods | {"verbs": ["get"]}) == "verbs: list is gone"


def test_the_recorder_adds_and_never_forgets():
    before = {"Client.get": "(name)", "Client.list": "()"}
    now = {"Client.get": "(name, kind)", "Client.list": "(limit=1)", "Client.watch": "()"}
    assert surface.grown(sdk, before, now) == {"Client.get": "(name)", "Client.list": "(limit=1)", "Client.watch": "()"}
