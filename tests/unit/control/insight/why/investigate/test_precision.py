"""A cause names the detail that the reader must change."""

from __future__ import annotations

import json

import pytest

from steersman_common.nodes.inspections import Connect
from tests.unit.control.insight.why.situations import LOST, client_and_service, failing
from tests.unit.control.insight.why.world import above_evidence, crashed

SHUTDOWN = [json.dumps({"level": "INFO", "message": text}) for text in ("stopping ...", "stopped", "closing", "closed")]


@pytest.mark.parametrize("args", [[], ["-v"]])
def test_a_flag_at_the_start_of_command_belongs_in_args(args: list[str]) -> None:
    state = crashed(128, "StartError", 'exec: "--cpu": executable file not found in $PATH')
    answer = failing("", {"command": ["--cpu", "1"], "args": args}, state).why("Pod", "web")
    assert "starts with the flag --cpu" in answer.cause
    assert ('"args":["--cpu","1"]' in repr(answer).replace("'", '"').replace(" ", "")) == (not args)


@pytest.mark.parametrize("after", [[], SHUTDOWN])
@pytest.mark.parametrize("heading", ["ERROR: [1] bootstrap checks failed", "Invalid settings:", "2 errors occurred:"])
def test_an_error_that_announces_a_list_is_quoted_with_its_first_item(heading: str, after: list[str]) -> None:
    answer = failing("\n".join([heading, "[1]: vm.max_map_count is too low", *after])).why("Pod", "web")
    cause = answer.cause
    assert cause.startswith("container c exits with the error") == heading.startswith("ERROR")
    assert f"{heading} [1]: vm.max_map_count is too low" in above_evidence(answer)


def test_a_complete_error_is_quoted_without_the_next_line() -> None:
    assert "bye" not in failing("fatal: the licence check failed\nbye").why("Pod", "web").cause


@pytest.mark.parametrize(
    ("fields", "quote"),
    [
        ({"msg": "Restore failed", "error": "no backup"}, "Restore failed: no backup"),
        ({"message": "Restore failed", "err": {"message": "no backup"}}, "Restore failed: no backup"),
        ({"msg": "the restore failed", "error": None}, "the restore failed"),
        ({"text": "it failed"}, "text=it failed"),
    ],
)
def test_a_json_line_is_quoted_by_its_message_and_error(fields: dict[str, object], quote: str) -> None:
    assert failing(json.dumps({"level": "error", **fields})).why("Pod", "web").cause.endswith(f'"{quote}"')


@pytest.mark.parametrize("has_default_denial", [False, True])
@pytest.mark.parametrize(
    ("selector", "labels", "port", "lack"),
    [
        ("namespaceSelector", {"name": "default"}, 80, "namespace default lacks the label name=default"),
        ("podSelector", {"role": "friend"}, 80, "pod shell lacks the label role=friend"),
        ("podSelector", {"role": "friend"}, 81, ""),
        ("podSelector", {"role": "friend", "team": "a"}, 80, ""),
        ("namespaceSelector", {"kubernetes.io/metadata.name": "other"}, 80, ""),
    ],
)
def test_a_policy_that_misses_the_client_by_one_label_names_it(
    selector: str, labels: dict[str, str], port: int, lack: str, has_default_denial: bool
) -> None:
    world = client_and_service()
    world.agents.replies[Connect] = [LOST, LOST]
    policy = {"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy"}
    rule = {"from": [{selector: {"matchLabels": labels}}], "ports": [{"port": port}]}
    world.put({**policy, "metadata": {"name": "in"}, "spec": {"podSelector": {}, "ingress": [rule]}})
    if has_default_denial:
        world.put({**policy, "metadata": {"name": "deny"}, "spec": {"podSelector": {}}})
    cause = world.why("Service", "web", client="shell").cause
    assert "blocks" in cause
    assert lack in cause
    assert ("lacks" in cause) == bool(lack)
