"""The shortcuts of the `steer` process change nothing that a command can notice."""

import subprocess
import sys

import pytest

WITH_COMMAND = """
import atexit, sys, threading
from steersman_cli import __main__, outline

def command(words, name):
    {}
    return True

outline.answer = command
__main__.main()
"""


def output_of(program: str) -> str:
    return subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize(
    "statement",
    [
        "atexit.register(print, 'done')",
        "threading.Thread(target=lambda: (threading.main_thread().join(), print('done'))).start()",
    ],
    ids=["exit-handler", "thread"],
)
def test_the_process_finishes_its_work_before_it_exits(statement: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)

    assert output_of(WITH_COMMAND.format(statement)) == "done\n"


def test_a_command_gets_the_real_standard_modules() -> None:
    assert output_of(WITH_COMMAND.format("import shutil; print(type(shutil).__name__)")) == "module\n"
