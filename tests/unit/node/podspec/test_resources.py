"""The cgroup limits and OOM scores of pods with sidecars, overhead and priority classes."""

import pytest

from steersman.types import Pod
from steersman_node.podspec.resources import pod_resources, resources

ALWAYS = {"restartPolicy": "Always"}


def container(name, memory, **fields):
    return {"name": name, "resources": {"requests": {"memory": memory}}, **fields}


@pytest.mark.parametrize(
    ("spec", "scores"),
    [
        ({"priorityClassName": "system-node-critical", "containers": [{"name": "a"}]}, [-997]),
        ({"priorityClassName": "system-cluster-critical", "containers": [{"name": "a"}]}, [1000]),
        (
            {
                "initContainers": [
                    container("i", "1M"),
                    container("s", "1M", **ALWAYS),
                    container("t", "300M", **ALWAYS),
                ],
                "containers": [container("a", "500M"), container("b", "100M")],
            },
            [999, 900, 700, 500, 900],
        ),
        (
            {
                "resources": {"requests": {"memory": "500M"}},
                "initContainers": [{"name": "s", **ALWAYS}],
                "containers": [container("a", "100M")],
                "overhead": {"memory": "100M"},
            },
            [700, 700],
        ),
    ],
)
def test_oom_scores_are_the_kubelets(spec, scores):
    pod = Pod.from_dict({"spec": spec})
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    assert [resources(pod, container, 10**9).oom_score_adj for container in containers] == scores


def test_the_pods_cgroup_includes_its_overhead():
    app = {"name": "a", "resources": {"requests": {"cpu": "1"}, "limits": {"memory": "100"}}}
    cgroup = pod_resources(Pod.from_dict({"spec": {"containers": [app], "overhead": {"cpu": "250m", "memory": "20"}}}))
    assert (cgroup.cpu_request, cgroup.cpu_limit, cgroup.memory_limit) == (1250, None, 120)
