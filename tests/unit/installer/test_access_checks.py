"""The upgrade's checks of policies and of users' access."""

import pytest

from tests.unit.installer.clusters import affected, old_cluster


@pytest.mark.parametrize(("observed", "is_listed"), [(2, True), (1, False), (None, False)])
def test_a_policy_is_listed_if_its_present_source_is_disabled(observed, is_listed):
    condition = {"type": "Working", "status": "False", "message": "check: KeyError", "observedGeneration": observed}
    metadata = {"name": "teams", "generation": 2}
    cluster = old_cluster({"kind": "PythonPolicy", "metadata": metadata, "status": {"conditions": [condition]}})
    assert [item.breaks for item in affected("disabled-policies", cluster)] == [True] * is_listed
