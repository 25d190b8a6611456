"""Dashboards that were written for Kubernetes have data in a healthy lab.

Their files are not part of this repository. Put them into a directory, and set STEERSMAN_PUBLIC_DASHBOARDS to it:

- `dashboards/k8s-views-*.json` and `k8s-system-api-server.json` of github.com/dotdc/grafana-dashboards-kubernetes.
- The dashboards with the tag `kubernetes-mixin` in `manifests/grafana-dashboardDefinitions.yaml` of
  github.com/prometheus-operator/kube-prometheus.

A query has data if it has a sample that is a number. The test prints the queries without data.

In a healthy lab, nine in ten queries have data.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.e2e.monitored import public
from tests.e2e.monitored.cluster import monitored
from tests.e2e.monitored.prometheus import has_data
from tests.e2e.raised import eventually

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("prometheus3", "public-dashboards"),
    pytest.mark.timeout(1800),
]
WHO_AM_I = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}


def test_nine_of_ten_queries_have_data(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with monitored(tmp_path, members=1) as cluster:

        def has_availability_of_writes() -> bool:
            cluster.lab.page("/apis/authentication.k8s.io/v1/selfsubjectreviews", WHO_AM_I)
            return has_data(cluster.prometheus.instant('apiserver_request:availability30d{verb="write"}'))

        eventually(has_availability_of_writes, "the slowest rule has seen REST writes", every=3)
        queries = list(public.queries(cluster.prometheus, Path(os.environ["STEERSMAN_PUBLIC_DASHBOARDS"])))
    missing = [query for query in queries if not query.has_data]
    with capsys.disabled():
        for query in missing:
            print(f"{query.dashboard}: {query.panel}: {query.text}")
        print(f"{len(queries) - len(missing)} of {len(queries)} queries have data")
    assert len(missing) < 0.1 * len(queries)
