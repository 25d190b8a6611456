"""A project may have packages with the names of Steersman's servers."""

import subprocess
import sys

import pytest

PROGRAM = """
import sys
from steersman.controller import controller
from steersman.models import ConfigMap, Secret
from steersman.testing import simulated_cluster

@controller("copy", ConfigMap, owns=[Secret])
def copy(config_map, context):
    import control
    if config_map.metadata.name == "a":
        context.apply(Secret.from_dict({"metadata": {"name": control.OWNER}}))

path = list(sys.path)
with simulated_cluster(nodes=1, controllers=[copy]) as cluster:
    cluster.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a"}})
    cluster.settle()
    cluster.client.get(Secret, "project")
import control, node
print(control.OWNER, node.OWNER, sys.path == path)
"""


@pytest.mark.release
@pytest.mark.parametrize("first_line", ["import control", ""])
def test_controllers_are_simulated_beside_a_package_named_control(tmp_path, first_line):
    for name in ("control", "node"):
        (tmp_path / f"{name}.py").write_text("OWNER = 'project'")
    (tmp_path / "program.py").write_text(first_line + PROGRAM)
    ran = subprocess.run([sys.executable, tmp_path / "program.py"], capture_output=True, text=True, check=False)
    assert ran.stdout == "project project True\n", ran.stderr
    assert "Warning" not in ran.stderr
