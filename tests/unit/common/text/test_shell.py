"""Suggested commands, as real shells read them."""

import random
import subprocess

import pytest

from steersman_common.text.shell import shell_command

PIECES = [*"`'\"\\ \n\r\t;&|<>*?!#~(){}$=7é\x1b\u202e", "$(echo x)", "{}", "{0}", "$HOME", "a"]
VALUES = ["".join(random.Random(seed).choices(PIECES, k=seed % 7)) for seed in range(500)]


def arguments_in(shell, line):
    script = f"steer() {{ printf '%s\\0' \"$@\"; }}; {line}"
    return subprocess.run([shell, "-c", script], capture_output=True, check=True).stdout.decode().split("\0")[:-1]


def test_bash_passes_every_value_unchanged():
    line = shell_command("steer get {} pod/{}", VALUES, "a b", namespace="c;d")
    assert arguments_in("bash", line) == ["get", *VALUES, "pod/a b", "-n", "c;d"]
    assert line.isprintable()
    assert "`" not in line


def test_a_posix_shell_reads_each_value_as_one_argument():
    assert len(arguments_in("sh", shell_command("steer {}", VALUES))) == len(VALUES)


def test_a_value_does_not_become_a_flag():
    line = shell_command("steer {} {}={} --user={}", "--all", "--server", "x", "-me")
    assert arguments_in("bash", line) == [" --all", " --server=x", "--user=-me"]


def test_a_missing_value_is_an_error():
    with pytest.raises(TypeError):
        shell_command("steer get {} {}", "pod")
