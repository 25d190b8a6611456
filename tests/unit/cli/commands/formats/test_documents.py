"""Objects are printed as kubectl prints them."""

import click
import pytest

from steersman import goyaml
from steersman_cli.formats.documents import _OutputFormat, print_documents
from steersman_cli.framework.yamltext import yaml_text

POD = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "a", "managedFields": [{}]}}


@pytest.mark.parametrize(
    ("text", "written"),
    [("80", '"80"'), ("1e3", '"1e3"'), ("true", '"true"'), ("n", '"n"'), ("", '""'), ("plain", "plain"), ("*", "'*'")],
)
def test_yaml_quotes_what_would_be_read_as_something_else(text: str, written: str) -> None:
    assert yaml_text({"a": text}) == f"a: {written}\n"


def test_yaml_has_lines_as_lines_and_repeats_what_is_the_same_twice() -> None:
    labels = {"a": "b"}
    assert yaml_text({"v": labels, "w": labels, "z": "1\n2\n"}) == "v:\n  a: b\nw:\n  a: b\nz: |\n  1\n  2\n"


def test_managed_fields_are_shown_when_asked_for(capsys: pytest.CaptureFixture[str]) -> None:
    print_documents([POD], "yaml", single=True)
    assert "managedFields" not in capsys.readouterr().out
    print_documents([POD], "yaml", single=True, managed=True)
    assert "managedFields" in capsys.readouterr().out
    print_documents([POD], "jsonpath={.metadata.managedFields}", single=True)
    assert capsys.readouterr().out == "[{}]"


def test_several_objects_are_a_list(capsys: pytest.CaptureFixture[str]) -> None:
    print_documents([POD, POD], "jsonpath={.kind}: {.items[*].metadata.name}", single=False)
    assert capsys.readouterr().out == "List: a a"
    print_documents([POD], "jsonpath-as-json={.items[*].kind}", single=False)
    assert capsys.readouterr().out == '[\n    "Pod"\n]\n'
    print_documents([POD, POD], "name", single=False)
    assert capsys.readouterr().out == "pod/a\npod/a\n"


def test_a_template_may_come_from_a_file(tmp_path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "path").write_text("{.kind}")
    (tmp_path / "columns").write_text("NAME           KIND\n.metadata.name .kind\n")
    output_type = _OutputFormat()
    assert output_type.convert(f"jsonpath-file={tmp_path}/path", None, None) == "jsonpath={.kind}"
    print_documents([POD], output_type.convert(f"custom-columns-file={tmp_path}/columns", None, None), single=True)
    assert capsys.readouterr().out == "NAME   KIND\na      Pod\n"


@pytest.mark.parametrize(
    ("output", "message"),
    [
        ("nosuch", "unable to match a printer"),
        ("wide", "unable to match a printer"),
        ("yaml=x", "unable to match a printer"),
        ("jsonpath", "no template given"),
        ("jsonpath-file=/nowhere", "error reading template"),
    ],
)
def test_an_invalid_output_format_is_refused(output: str, message: str) -> None:
    with pytest.raises(click.ClickException, match=message):
        _OutputFormat().convert(output, None, None)
    assert _OutputFormat("wide").convert("wide", None, None) == "wide"


@pytest.mark.parametrize(
    "text", ["0O17", "0B101", "0X1F", "-0o17", "0o4_0", "1_000", "=", "12:30", "y", "1e3", ".5", "~"]
)
def test_texts_that_look_like_other_values_stay_texts(text):
    assert goyaml.load(yaml_text({text: text})) == {text: text}
