"""The interruption harness passes a safe command, and finds the fault in each unsafe one."""

import subprocess
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

import pytest

from steersman._files import write_atomically
from tests.interruptions import Scenario, interrupt_each_step


def replace_atomically(file: Path) -> None:
    write_atomically(file, file.read_text().upper())


def overwrite(file: Path) -> None:
    file.write_text(file.read_text().upper())


def ignore_errors(file: Path) -> None:
    with suppress(OSError):
        replace_atomically(file)


def append_in_subprocess(file: Path) -> None:
    subprocess.run(["sh", "-c", f"echo more >> {file}"], check=True)


@contextmanager
def editing(edit):
    with TemporaryDirectory() as directory:
        file = Path(directory, "file")
        file.write_text("data")
        yield Scenario(partial(edit, file), state=file.read_text)


def test_a_safe_command_passes_at_every_step() -> None:
    tried = interrupt_each_step(partial(editing, replace_atomically), sample=100)
    assert {point.step for point in tried} == {"open", "os.chmod", "os.rename", "exit"}


@pytest.mark.parametrize(
    ("edit", "failure"),
    [
        (overwrite, "1 failed\n--- kill-during at open #1"),
        (ignore_errors, "reported success despite the fault"),
        (append_in_subprocess, "(?s)3 failed.*kill-during at run sh #1.*lost-reply at run sh #1.*kill at exit"),
    ],
)
def test_an_unsafe_command_fails(edit, failure: str) -> None:
    with pytest.raises(AssertionError, match=failure):
        interrupt_each_step(partial(editing, edit), sample=100)
