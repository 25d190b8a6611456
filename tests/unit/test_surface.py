"""A program that follows the manual of the previous release keeps working, or the changelog says what it must change."""

from __future__ import annotations

from functools import cache
from types import ModuleType

import click
import pytest

from tests.compatibility import commands, peers, protocol, rest, sdk, surface


@cache
def present(name):
    return surface.PARTS[name].entries()


@pytest.mark.parametrize("name", surface.PARTS)
def test_what_a_released_version_offers_works_on(name):
    part = surface.PARTS[name]
    lost = surface.lost(part, surface.recorded(name), present(name), surface.CHANGELOG.read_text())
    listing = "".join(f"\n  {key}: {why}" for key, why in lost.items())
    assert not lost, (
        f"programs that use released versions would break:{listing}\nEither {part.REMEDY}, or, {surface.LAST_RESORT}"
    )


@pytest.mark.parametrize("name", surface.PARTS)
def test_the_record_is_current(name):
    before = surface.recorded(name)
    after = surface.updated(surface.PARTS[name], before, present(name), surface.CHANGELOG.read_text())
    stale = "".join(f"\n  {key}" for key in sorted(before.keys() | after.keys()) if before.get(key) != after.get(key))
    assert not stale, f"run scripts/record-surface and commit tests/compatibility/{name}.yaml, because of:{stale}"


def changelog(unreleased="", released=""):
    return f"# Changelog\n\n## Unreleased\n\n{unreleased}\n\n## 1.0.0\n\n{released}\n"


def lost(part: ModuleType, before, now, unreleased=""):
    return surface.lost(part, before, now, changelog(unreleased))


@pytest.mark.parametrize(
    ("old", "new", "why"),
    [
        ("(name, *, limit=1)", "(name, *, limit=1, more=None)", ""),
        ("(name, limit=1)", "(name, size=1, *, limit=1)", "limit is not parameter 2"),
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


def test_the_recorder_keeps_an_entry_that_is_lost_without_a_word():
    before = {"Client.get": "(name)", "Client.list": "()", "Client.find": "()"}
    now = {"Client.get": "(name, kind)", "Client.list": "(limit=1)", "Client.watch": "()"}
    assert surface.updated(sdk, before, now, changelog()) == now | {"Client.get": "(name)", "Client.find": "()"}


COMMANDS = {
    "steer": {"does": "group"},
    "steer get": {"does": "command"},
    "steer get <1>": {"takes": "text"},
    "steer get --watch": {"takes": "nothing"},
}


@pytest.mark.parametrize(
    ("line", "is_announced"),
    [
        ("`steer get` has lost `--watch`.", True),
        ("`steer get --watch` is gone.", True),
        ("`steer logs --watch` is gone.", False),
        ("`steer get` is faster.", False),
        ("`steer get --watch-only` is gone.", False),
        ("`steer get` is faster.\n`--watch` is gone.", False),
        ("steer get --watch is gone.", False),
    ],
)
def test_a_flag_may_go_if_one_line_names_it_with_its_command(line, is_announced):
    now = {key: facts for key, facts in COMMANDS.items() if key != "steer get --watch"}
    assert surface.updated(commands, COMMANDS, now, changelog(line)) == (now if is_announced else COMMANDS)


def test_an_announced_command_takes_its_parameters_along():
    assert lost(commands, COMMANDS, {"steer": COMMANDS["steer"]}, "`steer get` is gone.") == {}


def test_a_released_section_announces_nothing():
    now = {"steer": COMMANDS["steer"]}
    assert surface.updated(commands, COMMANDS, now, changelog(released="`steer get` is gone.")) == COMMANDS


def test_hidden_flags_and_undocumented_names_are_not_recorded():
    assert "steer cluster upgrade --dry-run" in present("commands")
    assert "steer cluster upgrade --for-playbook" not in present("commands")
    documented = {"steersman.snapshots.save", "steersman.document.Document", "steersman.transport.Transport"}
    assert documented <= present("sdk").keys()
    assert present("sdk").keys().isdisjoint({"steersman.transport.GrpcTransport", "steersman.types.proxy"})


def test_a_field_between_our_programs_may_go_only_if_its_number_stays_reserved():
    before = {"Hello.1": "string", "Hello.2": "bool"}
    assert lost(peers, before, before | {"Hello.2": "reserved"}) == {}
    assert lost(peers, before, {}) == {}
    assert lost(peers, before, {"Hello.1": "string"}) == {"Hello.2": "it is gone"}
    assert lost(peers, before | {"Hello.2": "reserved"}, before) == {"Hello.2": "it was reserved and is bool"}
