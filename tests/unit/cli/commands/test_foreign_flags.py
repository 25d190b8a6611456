"""A global flag after the command is steer's, unless it belongs to a program that the command runs."""

import click
import pytest

from steersman_cli import main
from steersman_cli.framework.arguments import reorder_arguments


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("exec db psql --user ann", "exec db psql --user ann"),
        ("exec db vault --token x", "exec db vault --token x"),
        ("test-cluster pytest --cache-dir x", "test-cluster pytest --cache-dir x"),
        ("test-cluster pytest --cache-dir x -- y", "test-cluster pytest --cache-dir x -- y"),
        ("exec -c main --user ann db psql", "--user ann exec -c main db psql"),
        ("exec db --user ann -- psql", "--user ann exec db -- psql"),
        ("create rolebinding b --user ann", "create rolebinding b --user ann"),
    ],
)
def test_another_programs_flags_stay_in_place(line, expected):
    assert reorder_arguments(main.steer, click.Context(main.steer), line.split()) == expected.split()


@pytest.mark.parametrize("is_interspersed", [True, False])
def test_an_extension_that_passes_on_unknown_options_keeps_them(is_interspersed) -> None:
    settings = {"ignore_unknown_options": True, "allow_interspersed_args": is_interspersed}
    group = click.Group(params=main.steer.params, commands=[click.Command("db", settings)])
    words = ["db", "--user", "ann", "--token=secret"]
    assert reorder_arguments(group, click.Context(group), words) == words
