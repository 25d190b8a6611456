"""Runs the host's programs, such as those that make, check and mount file systems."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Container, Mapping

from steersman_node.host.isolation import in_thread


async def run_in_thread(*command: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
    """Run a program, and return its exit code and combined output. Raises OSError if it cannot be started.

    With asyncio's subprocesses, the event loop would wait while the program is loaded from disk.
    """
    return await in_thread(
        lambda: subprocess.run(command, input=stdin, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, check=False)
    )


def run(*command: str, success_codes: Container[int] = (0,), variables: Mapping[str, str] | None = None) -> str:
    """Run a program without a time limit and return its output. `variables` are added to its environment.

    Raises:
        OSError: the program is not installed, or failed. The message includes its error output.
    """
    environment = {**os.environ, **variables} if variables else None
    try:
        result = subprocess.run(
            command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=environment, check=False
        )
    except FileNotFoundError:
        raise FileNotFoundError(f"the program {command[0]} is not installed on this host") from None
    if result.returncode not in success_codes:
        output = " ".join((result.stderr or result.stdout).split())
        raise OSError(f"{command[0]}: {output.removeprefix(f'{command[0]}: ') or f'exit code {result.returncode}'}")
    return result.stdout
