"""What a change can break is found by imports, and by what Python files say of others."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.check import changed

FILES = {
    "control/core.py": "",
    "control/api.py": "from control import core\nimport control.v1.wire_pb2\n",
    "sdk/steersman/client.py": "",
    "proto/control/v1/wire.proto": "",
    "docs/internals/store.md": "",
    "tests/conftest.py": "",
    "tests/unit/test_core.py": "import control.core\n",
    "tests/unit/test_api.py": "def test():\n    from control.api import handle\n",
    "tests/unit/test_pages.py": "PAGES = 'docs'\n",
    "tests/integration/processes.py": "ARGV = ['-m', 'control.api']\n",
    "tests/integration/rest/conftest.py": "from tests.integration.processes import ARGV\n",
    "tests/integration/rest/test_get.py": "",
    "tests/e2e/test_client.py": "from steersman import client\n",
    "tests/e2e/scenarios/get.txt": "",
}


@pytest.fixture(scope="module")
def project(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = tmp_path_factory.mktemp("project")
    for name, text in FILES.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    subprocess.run(["git", "init", "--quiet", root], check=True)
    return root


@pytest.mark.parametrize(
    ("file", "broken"),
    [
        ("control/core.py", {"unit/test_core.py", "unit/test_api.py", "integration/rest/test_get.py"}),
        ("control/api.py", {"unit/test_api.py", "integration/rest/test_get.py"}),
        ("proto/control/v1/wire.proto", {"unit/test_api.py", "integration/rest/test_get.py"}),
        ("sdk/steersman/client.py", {"e2e/test_client.py"}),
        ("docs/internals/store.md", {"unit/test_pages.py"}),
        ("tests/e2e/scenarios/get.txt", {"e2e/test_client.py"}),
        ("tests/unit/test_core.py", {"unit/test_core.py"}),
        ("tests/unit/test_gone.py", set()),
        ("pyproject.toml", {name.removeprefix("tests/") for name in FILES if "/test_" in name}),
    ],
)
def test_a_change_leads_to_the_tests_that_it_can_break(project: Path, file: str, broken: set[str]) -> None:
    assert set(changed.affected([file], project)) == {f"tests/{name}" for name in broken}
