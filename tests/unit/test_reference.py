"""The generated pages in docs/reference match the code."""

from __future__ import annotations

import ast
import difflib

import click
import prometheus_client
import pytest

from tests.reference import commands, metrics, pages


@pytest.mark.parametrize("name", pages.GENERATORS)
def test_generated_page_is_current(name: str) -> None:
    committed, current = (pages.DIRECTORY / name).read_text(), pages.render(name)
    if committed != current:
        difference = list(difflib.unified_diff(committed.splitlines(), current.splitlines(), lineterm="", n=0))
        advice = f"docs/reference/{name} is out of date: run scripts/generate-reference and commit the result"
        pytest.fail("\n".join((advice, *difference[2:22])), pytrace=False)


def test_flags_are_listed_with_their_defaults_and_hidden_flags_are_not() -> None:
    @click.command()
    @click.option("--name", "-n", required=True, metavar="A|B", help="Matches <a> or `<b>`.")
    @click.option("--port", default=0, help="Port.  [default: a free port]")
    @click.option("--wait/--no-wait", default=True, help="Wait.")
    @click.option("--secret", hidden=True)
    def run() -> None:
        """Run it.

        \b
        Examples:
          demo -n a
          demo -n b
        """

    text = "\n".join(commands.command_blocks(click.Context(run, info_name="demo")))
    assert "Examples:\n```\ndemo -n a\ndemo -n b\n```" in text
    assert [line for line in text.splitlines() if line.startswith("| `")] == [
        r"| `-n, --name A\|B` | Required | Matches \<a> or `<b>`. |",
        "| `--port INTEGER` | a free port | Port. |",
        "| `--wait, --no-wait` | `--wait` | Wait. |",
    ]


def test_a_metric_that_cannot_be_evaluated_is_an_error_not_an_omission() -> None:
    def find(source: str) -> list[metrics.Metric]:
        names = {"Counter": prometheus_client.Counter, "PREFIX": "demo", "__file__": "demo.py"}
        return list(metrics.find_metrics(ast.parse(source), names))

    assert find('Counter(f"{PREFIX}_calls", "Calls", ["code"])') == [
        ("demo_calls_total", "counter", "Calls", ("code",))
    ]
    with pytest.raises(ValueError, match=r"demo\.py:2"):
        find('def make(name):\n    return Counter(name, "Calls")')
