"""The example operator's Go tests, run as the envtest guide says."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support import toolchains
from tests.support.manual import ROOT

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("go"),
    pytest.mark.timeout(3600),  # a test may include a first build
]

EXAMPLE = ROOT / "examples/operator"


def test_example_passes_its_tests(tmp_path):
    variables = {
        "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
        "KUBEBUILDER_CONTROLPLANE_START_TIMEOUT": "5m",  # other tests share the machine
    }
    command = ["sh", "-ec", 'eval "$(steer envtest "$0")"; go test -count=1 -v .', str(tmp_path)]
    result = subprocess.run(
        command, cwd=EXAMPLE, env=os.environ | variables, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
    assert "--- PASS: TestRolloutAndGarbageCollection" in result.stdout


def test_example_passes_the_linters():
    toolchains.lint_go(EXAMPLE)
