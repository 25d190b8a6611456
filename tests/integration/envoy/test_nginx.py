"""A sample of `./check nginx`."""

from __future__ import annotations

import subprocess
import sys

import pytest


@pytest.mark.release
def test_envoy_answers_like_nginx() -> None:
    command = [sys.executable, "-m", "tests.peers.nginx.compare", "default", "forwarded"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stdout + result.stderr
