"""Control characters from objects are escaped for people, and kept for programs."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from steersman.answers import Answer, Finding
from steersman.errors import bad_request
from steersman.types.core import ObjectReference
from steersman_cli.commands.insight import why
from steersman_cli.commands.objects.descriptions import description
from steersman_cli.formats.documents import print_documents
from steersman_cli.framework.errors import print_errors
from steersman_cli.framework.output import aligned, print_line, print_warnings
from steersman_common.text.terminal import printable
from tests.unit.control.api.conftest import ApiUnderTest

TEXT = "\x1b]0;title\x07\rover\x9b2J\x08é"
ESCAPED = r"^[]0;title\x07\rover\x9b2J\x08é"
CONFIG_MAP: dict[str, Any] = {
    "apiVersion": "v1",
    "kind": "ConfigMap",
    "metadata": {"name": "c", "annotations": {"note": TEXT}},
    "data": {"key": TEXT},
}


@pytest.mark.parametrize(
    "show",
    [
        lambda: print_line(TEXT),
        lambda: print_warnings([TEXT]),
        lambda: print_errors(bad_request(TEXT)),
        lambda: print_errors(bad_request(TEXT), ValueError(TEXT)),
        lambda: print_documents([CONFIG_MAP], "custom-columns=KEY:.data.key", single=True),
        lambda: why.print_answer(
            Answer(object=ObjectReference(), state="wrong", answer=TEXT, findings=(Finding(text=TEXT),)), []
        ),
    ],
    ids=["line", "warning", "error", "errors", "custom columns", "why"],
)
def test_output_for_people_is_escaped(show: Callable[[], None], capsys: pytest.CaptureFixture[str]) -> None:
    show()
    printed = "".join(capsys.readouterr())
    assert ESCAPED in printed
    assert printed.replace("\n", "").isprintable()


async def test_describe_is_escaped() -> None:
    api = ApiUnderTest()
    await api.namespace()
    text = await description(api.client, await api.client.create(CONFIG_MAP))
    assert f"note: {ESCAPED}" in text
    assert text.replace("\n", "").isprintable()


def test_a_cell_cannot_add_a_row_or_shift_a_column() -> None:
    assert aligned([["a\nb\x1b", "1"], ["c", "2"]]) == [r"a\nb^[   1", "c        2"]
    assert printable("a\n\tb") == "a\n\tb"


def test_output_for_programs_is_unchanged(capsys: pytest.CaptureFixture[str]) -> None:
    print_documents([CONFIG_MAP], "json", single=True)
    assert json.loads(capsys.readouterr().out) == CONFIG_MAP
    print_documents([CONFIG_MAP], "jsonpath={.data.key}", single=True)
    assert capsys.readouterr().out == TEXT


def test_text_cannot_reverse_the_rest_of_its_line() -> None:
    assert printable("a\u202eb\u2067c") == r"a\u202eb\u2067c"
