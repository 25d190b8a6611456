"""Objects for the tests of `steersman.testing`, and a way to run pytest on a project that uses the plug-in."""

import os
import subprocess
import sys
import textwrap
from pathlib import Path

from steersman.document import Document


def definition(kind: str) -> Document:
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": f"{plural}.example.com"},
        "spec": {
            "group": "example.com",
            "scope": "Namespaced",
            "names": {"kind": kind, "plural": plural},
            "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
        },
    }


def named(kind: str, name: str, api_version: str = "v1", **fields: object) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def run_pytest(project: Path, tests: str, *arguments: str) -> str:
    """Run tests in a project of their own, with no other plug-in than ours, and return the output."""
    (project / "test_it.py").write_text(textwrap.dedent(tests))
    (project / "pytest.ini").touch()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "pytest_steersman", "-rA", *arguments],
        cwd=project,
        env=environment | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1", "COLUMNS": "200"},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stdout + done.stderr
