import pytest
from click.testing import CliRunner

from steersman_node.flags.registration import parse_labels, parse_taints
from steersman_node.main import run


def test_labels_and_taints_are_lists_that_can_be_repeated():
    assert parse_labels(["disk=ssd, topology.kubernetes.io/zone=a,", "node.kubernetes.io/gpu=", ""]) == {
        "disk": "ssd",
        "topology.kubernetes.io/zone": "a",
        "node.kubernetes.io/gpu": "",
    }
    assert parse_taints(["db=main:NoSchedule,db:NoExecute"]) == (
        {"key": "db", "value": "main", "effect": "NoSchedule"},
        {"key": "db", "effect": "NoExecute"},
    )


@pytest.mark.parametrize(
    ("flag", "message"),
    [
        ("--node-labels=node-role.kubernetes.io/worker=", "steer label node NAME node-role.kubernetes.io/worker="),
        ("--node-label=a.node-restriction.kubernetes.io/trusted=yes", "may not give itself"),
        ("--node-labels=gpu", "write gpu="),
        ("--node-labels=owner=a@example.com", "a label value must be"),
        ("--node-labels=a/b/c=d", "at most one '/'"),
        ("--register-with-taints=db=main", "KEY[=VALUE]:EFFECT"),
        ("--node-taint=db:noschedule", "The effects are NoSchedule"),
        ("--node-taint=:NoSchedule", "the name is empty"),
        ("--node-taint=db=a:NoSchedule,db=b:NoSchedule", "listed twice"),
    ],
)
def test_the_agent_does_not_start_with_a_value_that_the_cluster_would_refuse(flag, message):
    result = CliRunner().invoke(run, [flag])
    assert result.exit_code == 2
    assert message in result.output
