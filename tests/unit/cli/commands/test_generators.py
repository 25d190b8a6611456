"""What `create`, `run` and their like make of words is what kubectl makes of them, to the letter; so is what they refuse."""

import shlex
from pathlib import Path

import pytest

from steersman_cli.main import run
from tests.kubectl.transcripts import Command, parse

FACTS = [step for step in parse(Path(__file__).with_name("generated.txt").read_text()) if isinstance(step, Command)]


@pytest.mark.parametrize("fact", FACTS, ids=[fact.script.removeprefix("kubectl ")[:70] for fact in FACTS])
def test_the_answer_is_kubectls(
    fact: Command, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STEERSMAN_CONFIG", "/nowhere")  # nothing here needs a cluster
    name, *words = shlex.split(fact.script)
    code = run(words, name)
    captured = capsys.readouterr()
    assert (captured.out + captured.err).rstrip("\n") == "\n".join(fact.expected)
    assert code == fact.status


def test_quotes_and_comments_in_env_files_are_kept_with_a_warning(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("STEERSMAN_CONFIG", "/nowhere")
    path = tmp_path / "app.env"
    path.write_text("A='x y'\nB=v # note\nC=a#b\n")
    command = ["create", "configmap", "app", "--from-env-file", str(path), "--dry-run=client", "-o", "jsonpath={.data}"]
    assert run(command, "steer") == 0
    captured = capsys.readouterr()
    assert captured.out == """{"A":"'x y'","B":"v # note","C":"a#b"}"""
    assert [line.split(": ", 1)[1].split(", as ")[0] for line in captured.err.splitlines()] == [
        f"{path}, line 1: the value of A includes the quotes",
        f"{path}, line 2: the value of B includes the comment",
    ]
