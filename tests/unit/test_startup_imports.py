"""Libraries that only some features need stay out of the processes that every host runs."""

import subprocess
import sys

import pytest

from tests.support.imports import UNWANTED


def output_of(code: str) -> str:
    return subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True).stdout


@pytest.mark.parametrize("modules", UNWANTED)
def test_a_server_starts_without_the_libraries_of_optional_features(modules: str) -> None:
    loaded = set(output_of(f"import sys, {modules}; print(*sys.modules)").split())

    assert not loaded.intersection(UNWANTED[modules])


def test_the_rest_of_pyroute2_can_still_be_imported() -> None:
    code = (
        "import steersman_net.kernel.pyroute as ours; from pyroute2 import NDB, IPRoute; print(IPRoute is ours.IPRoute)"
    )

    assert output_of(code) == "True\n"
