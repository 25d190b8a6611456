"""What commands make of words, without a cluster."""

from typing import Any

import click
import pytest

from steersman._client.rollouts import rollout_state
from steersman._mergepatch import create_merge_patch, merge_patch
from steersman.client import ObjectList
from steersman.types import DaemonSet, Deployment, StatefulSet
from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.admin import taint
from steersman_cli.commands.containers import exec as exec_command
from steersman_cli.commands.objects import discovery, label, wait
from steersman_cli.commands.objects import set as set_command
from steersman_cli.commands.objects.descriptions import description
from steersman_cli.commands.workloads import autoscale
from steersman_cli.framework import output
from steersman_cli.framework.arguments import reorder_arguments
from steersman_cli.main import run, steer
from steersman_common.text.durations import human_duration


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0s"), (119, "119s"), (120, "2m"), (125, "2m5s"), (600, "10m"), (3 * 3600 - 1, "179m"), (3 * 3600, "3h"),
        (7 * 3600 + 60, "7h1m"), (10 * 3600, "10h"), (49 * 3600, "2d1h"), (9 * 86400, "9d"), (800 * 86400, "2y70d"),
    ],
)  # fmt: skip
def test_ages_are_written_as_kubernetes_writes_them(seconds: int, text: str) -> None:
    assert human_duration(seconds) == text


@pytest.mark.parametrize(
    ("written", "read"),
    [
        ("get pods -n x -o wide", "-n x get pods -o wide"),
        ("exec a -- ls -n 1", "exec a -- ls -n 1"),
        ("compose logs -n 5 web -n shop", "-n shop compose logs -n 5 web"),
        ("compose -p exec exec -e A=b web head -n 1", "compose -p exec exec -e A=b -- web head -n 1"),
        ("compose run -n shop --rm web app --config=x", "-n shop compose run --rm -- web app --config=x"),
        ("compose run web ls -o=x --dry-run", "compose run -- web ls -o=x --dry-run"),
        ("lab exec node-1 ls -o=x --dry-run", "lab exec node-1 ls -o=x --dry-run"),
        ("run a --dry-run -- ls --dry-run", "run a --dry-run=client -- ls --dry-run"),
        (
            "-s=u get pods --token t --insecure-skip-tls-verify=true",
            "-s u --token t --insecure-skip-tls-verify get pods",
        ),
        ("--token t compose logs -n 5", "--token t compose logs -n 5"),
        ("kubeconfig --server u --token t", "--token t kubeconfig --server u"),
        ("package list --insecure-skip-tls-verify", "package list --insecure-skip-tls-verify"),
        ("lab exec node-1 curl -s x", "lab exec node-1 curl -s x"),
        ("exec a curl -s x", "exec a curl -s x"),
        ("help", "--help"),
        ("help rollout undo", "rollout undo --help"),
        ("get pod help", "get pod help"),
        ("lab up --name x", "lab up --name x"),
        ("--cluster lab get a --namespace=x", "--cluster lab --namespace x get a"),
        ("get pods -o=yaml -l=app=web --no-headers=true -w=false", "get pods -o yaml -l app=web --no-headers"),
        ("delete pod a --wait=false", "delete pod a --no-wait"),
        ("create secret generic a --append-hash=true -- -o=x", "create secret generic a --append-hash -- -o=x"),
    ],
)
def test_command_lines_may_be_written_as_for_kubectl(written: str, read: str) -> None:
    assert reorder_arguments(steer, click.Context(steer), written.split()) == read.split()


def test_table_columns_of_low_priority_are_wide_only() -> None:
    table = {
        "columnDefinitions": [{"name": "Name"}, {"name": "Node", "priority": 1}],
        "rows": [{"cells": ["a", None], "object": {"metadata": {"namespace": "x"}}}],
    }
    assert output.rows_of(table, wide=False, headers=True, namespaces=True) == [["NAMESPACE", "NAME"], ["x", "a"]]
    assert output.rows_of(table, wide=True, headers=False, namespaces=False) == [["a", "<none>"]]


def test_rows_that_follow_stand_under_those_before() -> None:
    widths: list[int] = []
    assert output.aligned([["NAME", "READY"], ["web-1", "1/1"]], widths=widths) == ["NAME    READY", "web-1   1/1"]
    assert output.aligned([["a", "0/1"]], widths=widths) == ["a       0/1"]


def test_exec_words_split_into_pod_options_and_command() -> None:
    what, options, command = exec_command._exec_words(("deploy/web", "-it", "-c", "main", "--", "sh", "-c", "x"))
    assert (what, command) == (["deploy/web"], ["sh", "-c", "x"])
    assert options == {"stdin": True, "tty": True, "container": "main"}
    assert exec_command._exec_words(("web-1", "hostname"))[2] == ["hostname"]


@pytest.mark.parametrize(
    ("goal", "document", "met"),
    [
        ("condition=Ready", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, True),
        ("condition=Ready=false", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}, False),
        ("jsonpath={.status.readyReplicas}=3", {"status": {"readyReplicas": 3}}, True),
        ("jsonpath={.status.phase}", {"status": {}}, False),
        ("jsonpath=.spec.paused=true", {"spec": {"paused": True}}, True),
        ("create", {}, True),
    ],
)
def test_wait_conditions(goal: str, document: dict, met: bool) -> None:
    assert wait.condition_of(goal)(document) is met


def test_taints_are_parsed_or_refused() -> None:
    assert taint.parse_taint("a=b:NoSchedule") == ({"key": "a", "value": "b", "effect": "NoSchedule"}, False)
    assert taint.parse_taint("a:NoExecute-") == ({"key": "a", "value": "", "effect": "NoExecute"}, True)
    with pytest.raises(click.UsageError, match="effects are NoSchedule"):
        taint.parse_taint("a")
    with pytest.raises(click.UsageError, match="unsupported taint effect"):
        taint.parse_taint("a=b:Never")


@pytest.mark.parametrize(
    ("resource", "text", "target"),
    [
        ("cpu", "70%", {"type": "Utilization", "averageUtilization": 70}),
        ("cpu", "500m", {"type": "AverageValue", "averageValue": "500m"}),
        ("cpu", "500", {"type": "AverageValue", "averageValue": "500m"}),
        ("memory", "200", {"type": "AverageValue", "averageValue": "200Mi"}),
        ("memory", "1Gi", {"type": "AverageValue", "averageValue": "1Gi"}),
    ],
)
def test_what_an_autoscaler_aims_at_is_a_share_or_an_amount(resource: str, text: str, target: dict) -> None:
    assert autoscale.metric_of(resource, text)["resource"] == {"name": resource, "target": target}


@pytest.mark.parametrize("text", ["", "x%", "-1%", "lots"])
def test_an_aim_that_is_neither_is_refused_with_examples(text: str) -> None:
    with pytest.raises(click.BadParameter, match="70%"):
        autoscale.metric_of("cpu", text)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        (["deploy/web"], 'required flag(s) "max" not set'),
        (
            ["deploy/web", "--min", "5", "--max", "2"],
            "--max=MAXPODS must be larger or equal to --min=MINPODS, max: 2, min: 5",
        ),
        (["deploy/web", "--max", "0"], "0 is not in the range"),
        (["deploy/web", "--max", "2", "--cpu", "70%", "--cpu-percent", "50"], "--cpu-percent and --cpu"),
        (["--max", "2"], "specify either a workload"),
    ],
)
def test_autoscale_refuses_what_cannot_be(words: list[str], message: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["autoscale", *words]) == 1
    assert message in capsys.readouterr().err


def deployment(**status: int) -> Deployment:
    return Deployment.from_dict(
        {"metadata": {"name": "web", "generation": 2}, "spec": {"replicas": 3}, "status": status}
    )


@pytest.mark.parametrize(
    ("status", "message", "done"),
    [
        ({"observedGeneration": 1}, "spec update to be observed", False),
        ({"observedGeneration": 2, "updatedReplicas": 1}, "1 out of 3 new replicas have been updated", False),
        (
            {"observedGeneration": 2, "updatedReplicas": 3, "replicas": 4},
            "1 old replicas are pending termination",
            False,
        ),
        (
            {"observedGeneration": 2, "updatedReplicas": 3, "replicas": 3, "availableReplicas": 2},
            "2 of 3 updated replicas are available",
            False,
        ),
        (
            {"observedGeneration": 2, "updatedReplicas": 3, "replicas": 3, "availableReplicas": 3},
            "successfully rolled out",
            True,
        ),
    ],
)
def test_rollout_status_says_how_far_it_is(status: dict[str, int], message: str, done: bool) -> None:
    text, finished = rollout_state(deployment(**status))
    assert message in text
    assert finished is done


@pytest.mark.parametrize(
    ("spec", "status", "message", "done"),
    [
        ({}, {}, "Waiting for statefulset spec update to be observed...", False),
        ({}, {"readyReplicas": 1}, "Waiting for 2 pods to be ready...", False),
        (
            {"partition": 1},
            {"readyReplicas": 3, "updatedReplicas": 1},
            "Waiting for partitioned roll out to finish: 1 out of 2 new pods have been updated...",
            False,
        ),
        (
            {},
            {"readyReplicas": 3, "updatedReplicas": 3},
            "partitioned roll out complete: 3 new pods have been updated...",
            True,
        ),
    ],
)
def test_rollout_status_of_a_stateful_set_says_what_it_waits_for(
    spec: dict[str, int], status: dict[str, int], message: str, done: bool
) -> None:
    observed = {"observedGeneration": 2, **status} if status else {}
    strategy = {"type": "RollingUpdate", "rollingUpdate": spec}
    document = {"metadata": {"name": "db", "generation": 2}, "spec": {"replicas": 3, "updateStrategy": strategy}}
    assert rollout_state(StatefulSet.from_dict({**document, "status": observed})) == (message, done)


@pytest.mark.parametrize(
    ("updated", "available", "message", "done"),
    [
        (1, 3, 'Waiting for daemon set "log" rollout to finish: 1 out of 3 new pods have been updated...', False),
        (3, 2, 'Waiting for daemon set "log" rollout to finish: 2 of 3 updated pods are available...', False),
        (3, 3, 'daemon set "log" successfully rolled out', True),
    ],
)
def test_rollout_status_of_a_daemon_set_counts_nodes(updated: int, available: int, message: str, done: bool) -> None:
    status = {"desiredNumberScheduled": 3, "updatedNumberScheduled": updated, "numberAvailable": available}
    assert rollout_state(DaemonSet.from_dict({"metadata": {"name": "log"}, "status": status})) == (
        message,
        done,
    )


def test_conflicts_can_be_forced_only_where_fields_have_owners(capsys: pytest.CaptureFixture[str]) -> None:
    assert run(["apply", "-f", "x.yaml", "--force-conflicts"]) == 1
    assert capsys.readouterr().err == "error: --force-conflicts only works with --server-side\n"


def test_kinds_are_listed_for_programs_as_kubernetes_lists_them() -> None:
    info = pb.KindInfo(api_version="apps/v1", kind="Deployment", plural="deployments", namespaced=True, verbs=["get"])
    (found,) = discovery.resource_list([info])["resources"]
    assert found == {
        "name": "deployments",
        "namespaced": True,
        "group": "apps",
        "version": "v1",
        "kind": "Deployment",
        "verbs": ["get"],
    }


async def test_an_autoscaler_is_described_with_what_it_measures_and_how_fast_it_may_go():
    class Quiet:
        async def list(self, *_: object, **__: object) -> ObjectList[dict[str, Any]]:
            return ObjectList((), 1)

    cpu = {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}}
    per_second = {"metric": {"name": "requests"}, "target": {"type": "AverageValue", "averageValue": "10"}}
    queue = {"metric": {"name": "queued"}, "target": {"type": "Value", "value": "30"}}
    document = {
        "apiVersion": "autoscaling/v2",
        "kind": "HorizontalPodAutoscaler",
        "metadata": {"name": "web", "namespace": "default"},
        "spec": {
            "scaleTargetRef": {"kind": "Deployment", "name": "web"},
            "minReplicas": 1,
            "maxReplicas": 5,
            "metrics": [
                {"type": "Resource", "resource": cpu},
                {"type": "Pods", "pods": per_second},
                {"type": "External", "external": queue},
            ],
            "behavior": {
                "scaleDown": {
                    "stabilizationWindowSeconds": 10,
                    "policies": [{"type": "Pods", "value": 1, "periodSeconds": 30}],
                }
            },
        },
        "status": {
            "currentReplicas": 1,
            "desiredReplicas": 2,
            "currentMetrics": [
                {"type": "Resource", "resource": {"current": {"averageUtilization": 90, "averageValue": "90m"}}}
            ],
        },
    }
    lines = (await description(Quiet(), document)).splitlines()  # type: ignore[arg-type]
    assert "  resource cpu on pods  (as a percentage of request):  90% (90m) / 60%" in lines
    assert '  "requests" on pods:                                  <unknown> / 10' in lines
    assert '  "queued" (target value):                             <unknown> / 30' in lines
    assert "      - Type: Pods  Value: 1  Period: 30 seconds" in lines
    assert any(line.startswith("Deployment pods:") and line.endswith("1 current / 2 desired") for line in lines)


def test_what_a_command_changed_is_a_patch_that_makes_the_same_change() -> None:
    before = {"a": 1, "b": {"c": [1, 2], "d": 3}, "e": {"f": 4}}
    after = {"a": 1, "b": {"c": [1], "d": 3}, "g": {"h": 5}}
    patch = create_merge_patch(before, after)
    assert patch == {"b": {"c": [1]}, "e": None, "g": {"h": 5}}
    assert merge_patch(before, patch) == after
    assert create_merge_patch(after, after) == {}


@pytest.mark.parametrize(
    ("words", "what", "changes"),
    [
        ("pod a tier=front old-", ("pod", "a"), {"tier": "front", "old": None}),
        ("pod/a b=", ("pod/a",), {"b": ""}),
        ("pod a-", ("pod",), {"a": None}),
    ],
)
def test_labels_are_set_and_removed(words: str, what: tuple[str, ...], changes: dict) -> None:
    assert label.split(tuple(words.split()), label.LABELS) == (what, changes)


@pytest.mark.parametrize(
    ("words", "why"),
    [
        ("pod a x=1 x-", "can not both modify and remove a label in the same command"),
        ("pod a x=no/value", "invalid label value"),
        ("pod a x=1 b", "all resources must be specified before label changes: b"),
    ],
)
def test_labels_that_cannot_be_are_refused(words: str, why: str) -> None:
    with pytest.raises(click.ClickException, match=why):
        label.split(tuple(words.split()), label.LABELS)


def test_a_pods_spec_is_found_wherever_its_kind_has_it() -> None:
    spec = {"containers": [{"name": "web"}], "initContainers": [{"name": "prepare"}]}
    template = {"template": {"spec": spec}}
    for document in (
        {"kind": "Pod", "spec": spec},
        {"kind": "Deployment", "spec": template},
        {"kind": "CronJob", "spec": {"jobTemplate": {"spec": template}}},
    ):
        assert set_command.pod_spec(document) is spec
    assert [one["name"] for one in set_command.containers({"kind": "Pod", "spec": spec}, "w*")] == ["web"]
    with pytest.raises(click.ClickException, match="does not have a pod template"):
        set_command.pod_spec({"kind": "ConfigMap", "metadata": {"name": "a"}})
