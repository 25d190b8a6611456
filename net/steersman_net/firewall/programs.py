"""Runs the firewalls' own programs."""

from __future__ import annotations

import subprocess
from typing import Final

from steersman_net.kernel.links import NetworkError

TIMEOUT_S: Final = 60.0  # firewall-cmd waits while firewalld reloads


def run(*argv: str, script: str = "") -> str:
    """Run a program in the calling thread's network namespace, and return its output.

    Raises:
        NetworkError: the program is missing, failed or hung.
    """
    try:
        result = subprocess.run(
            argv, input=script, capture_output=True, text=True, errors="replace", timeout=TIMEOUT_S, check=False
        )
    except FileNotFoundError:
        raise NetworkError(f"{argv[0]} is not installed, or not in the agent's PATH") from None
    except (OSError, subprocess.TimeoutExpired) as error:
        raise NetworkError(f"{argv[0]} failed: {error}") from error
    if result.returncode != 0:
        raise NetworkError(f"{argv[0]} failed: {' '.join((result.stderr or result.stdout).split())[:300]}")
    return result.stdout
