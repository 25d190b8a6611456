"""A suite that uses the plug-in under pytest-xdist."""

from pathlib import Path

import pytest

from tests.support.testclusters import run_pytest

pytestmark = [pytest.mark.release, pytest.mark.needs("helm4")]


def test_each_xdist_worker_has_its_own_cluster_and_explains_its_failure(tmp_path: Path):
    tests = """
        def test_it(steersman_clean_cluster):
            spec = {"nodeSelector": {"disk": "gold"}, "containers": [{"name": "web", "image": "web"}]}
            client = steersman_clean_cluster.client
            client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
            client.wait("pods", "web", "PodScheduled=False")
            assert False
    """
    output = run_pytest(tmp_path, tests, "-p", "xdist.plugin", "-n2", "--dist=each")
    assert output.count("$ steer why pod/web -n default") == 2, output
