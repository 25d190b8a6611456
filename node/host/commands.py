"""Runs the host's programs that make, check and mount file systems."""

from __future__ import annotations

import subprocess
from collections.abc import Container


def run(*command: str, success_codes: Container[int] = (0,)) -> str:
    """Run a program without a time limit and return its output.

    Raises:
        OSError: the program is not installed, or failed. The message includes its error output.
    """
    try:
        result = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    except FileNotFoundError:
        raise FileNotFoundError(f"the program {command[0]} is not installed on this host") from None
    if result.returncode not in success_codes:
        output = " ".join((result.stderr or result.stdout).split())
        raise OSError(f"{command[0]}: {output.removeprefix(f'{command[0]}: ') or f'exit code {result.returncode}'}")
    return result.stdout
