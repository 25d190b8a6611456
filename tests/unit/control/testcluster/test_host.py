"""Which simulated pods finish by themselves."""

import pytest

from steersman.types import Pod
from steersman_control.testcluster import host


@pytest.mark.parametrize(("api_version", "finishes"), [("batch/v1", True), ("gang.example.com/v1", False)])
def test_only_the_pod_of_a_built_in_job_finishes(api_version, finishes):
    owner = {"apiVersion": api_version, "kind": "Job", "name": "j", "uid": "u", "controller": True}
    pod = Pod.from_dict({"metadata": {"name": "p", "ownerReferences": [owner]}, "spec": {"restartPolicy": "OnFailure"}})
    assert host._is_task(pod) == finishes
