"""What `mypy --strict` says about programs that use the SDK."""

import subprocess
import sys

import pytest

from tests.support.manual import ROOT, blocks
from tests.support.sdkexamples import EXAMPLES, example_under

pytestmark = pytest.mark.release

# An unused `type: ignore` is an error, so each one asserts that mypy finds the mistake.
INFERENCE = """
from typing import Any, assert_type
from steersman import Client
from steersman.models import Pod

client = Client.connect()
assert_type(client.get("pods", "a"), dict[str, Any])
assert_type(client.update(client.get(Pod, "a")), Pod)
assert_type(next(iter(client.list(Pod))), Pod)
assert_type(next(client.watch(Pod)).object, Pod)
assert_type(next(client.logs("a")), str)
client.create({"kind": "Pod", "metadata": {"name": "a"}})["metadata"]["uid"]
client.wait("pods", "a", lambda pod: pod["status"])
client.wait(Pod, "a", lambda pod: pod.stat)  # type: ignore[attr-defined]
client.list(Pod, label="a")  # type: ignore[call-arg]
client.patch(Pod, "a", {}, format="smart")  # type: ignore[arg-type]
assert_type(Pod().spec.containers[0].resources.limits, dict[str, str])
Pod().spec.hostnam = "a"  # type: ignore[attr-defined]
Pod(specs=None)  # type: ignore[call-arg]
"""


def test_the_examples_pass_and_mistakes_are_found(tmp_path):
    models = [block.text for block in blocks("docs/guides/python-sdk.md") if block.rule == "file"]
    for number, program in enumerate(
        [*EXAMPLES, *models, example_under("controllers", "A first controller"), INFERENCE]
    ):
        (tmp_path / f"example{number}.py").write_text(program)
    command = [sys.executable, "-m", "mypy", "--strict", "--follow-imports=silent", "."]
    result = subprocess.run(
        command, cwd=tmp_path, env={"MYPYPATH": ROOT / "sdk"}, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stdout + result.stderr
