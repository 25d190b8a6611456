"""The table of `tests/support/podtable.py` on a real node. A test cluster must give the same results."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from tests.e2e.raised import Lab
from tests.support import podtable

pytestmark = pytest.mark.release
NAMESPACE = "pod-table"


@pytest.fixture(scope="module")
def table(lab: Lab) -> Iterator[None]:
    lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
    podtable.create_all(lab.client, NAMESPACE)
    yield
    lab.client.delete("namespaces", NAMESPACE)
    lab.client.delete("runtimeclasses", podtable.RUNTIME_CLASS["metadata"]["name"])


@pytest.mark.usefixtures("table")
@pytest.mark.parametrize("name", podtable.ROWS)
def test_a_real_pod_has_its_outcome(lab: Lab, name: str) -> None:
    podtable.assert_outcome(lab.client, NAMESPACE, name, podtable.ROWS[name].outcome)


@pytest.mark.parametrize("scenario", podtable.Resizes.SCENARIOS)
def test_a_real_pod_is_resized(lab: Lab, namespace: str, scenario: str) -> None:
    getattr(podtable.Resizes(lab.client, namespace), scenario)()
