"""Runs the host's programs that make, check and mount file systems."""

from __future__ import annotations

import subprocess
from collections.abc import Container


def run(*command: str, ends: Container[int] = (0,)) -> str:
    """What a program prints; it may take as long as it needs. `ends` are the exit codes of success.

    Raises:
        OSError: it is not there, or failed; with the program's error message.
    """
    try:
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise FileNotFoundError(f"the program {command[0]} is not installed on this host") from None
    if done.returncode not in ends:
        output = " ".join((done.stderr or done.stdout).split())
        raise OSError(f"{command[0]}: {output.removeprefix(f'{command[0]}: ') or f'exit code {done.returncode}'}")
    return done.stdout
