"""History, why, trace, whatif, undo, report and the dashboard show and change only what the user's role allows."""

from __future__ import annotations

import gzip
from pathlib import Path

import pytest

from steersman.document import Document
from tests.e2e.raised import Lab, deployment
from tests.e2e.teams.team import Team


def settings(value: str) -> Document:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"value": value}}


@pytest.fixture(scope="module")
def revisions(lab: Lab, owner: Team) -> dict[str, str]:
    """The owner has a Deployment with the marker in its labels, and a ConfigMap that held the marker earlier."""
    owner.apply(settings(owner.marker), deployment(owner.marker, 1, "sleep 1000") | {"metadata": {"name": "web"}})
    created = lab.client.get("configmaps", "settings", owner.namespace)["metadata"]["resourceVersion"]
    owner.apply(settings("changed"))
    lab.wait_count(owner.namespace, f"app={owner.marker}", 1)
    changed = lab.client.get("configmaps", "settings", owner.namespace)["metadata"]["resourceVersion"]
    return {"created": created, "changed": changed}


# Each command prints the marker, or at least the text beside it, for a user who may read the owner's namespace.
COMMANDS = {
    "get cm settings --at {created} -o yaml": "{marker}",
    "get cm --at {created} -o yaml": "{marker}",
    "diff --from {created} --to {changed} cm": "{marker}",
    "history": "settings",
    "history cm/settings": "{marker}",
    "history cm/settings --show {created}": "{marker}",
    "why deploy/web": "ready",
    "trace deploy/web": "ReplicaSet",
    "trace {changed}": "settings",
    "whatif scale deploy/web --replicas 2": "1 pod of",
    "undo cm/settings --dry-run": "settings",
    "undo {changed} --dry-run": "settings",
}


@pytest.mark.sample(3)
@pytest.mark.parametrize("command", COMMANDS)
def test_a_command_answers_only_the_owner(owner: Team, other: Team, revisions: dict[str, str], command: str) -> None:
    words, expected = command.format(**revisions).split(), COMMANDS[command].format(marker=owner.marker)
    assert expected.lower() in owner.run(*words).stdout.lower()
    for namespace in (owner.namespace, other.namespace):
        refused = other.run("-n", namespace, *words)
        assert expected.lower() not in refused.stdout.lower()
        assert owner.marker not in refused.stdout + refused.stderr
        assert f"user:{owner.namespace}" not in refused.stdout + refused.stderr
        assert "settings" in command or "settings" not in refused.stderr


@pytest.mark.release
@pytest.mark.usefixtures("revisions")
def test_cluster_wide_views_leave_out_the_other_team(lab: Lab, owner: Team, other: Team) -> None:
    (node,) = (pod.spec.node_name for pod in lab.pods(owner.namespace))
    for command in (("history",), ("whatif", "kill-node", node)):
        assert owner.namespace in lab.steer(*command, "-o", "json")
        seen = other.run(*command, "-o", "json")
        assert owner.namespace not in seen.stdout + seen.stderr


def test_the_list_of_problems_has_only_the_callers_namespace(owner: Team, other: Team) -> None:
    owner.steer("create", "service", "clusterip", "lonely", "--tcp", "80")
    assert f"{owner.namespace} service/lonely" in " ".join(owner.steer("why").split())
    assert "lonely" in owner.request(f"/why?namespace={owner.namespace}")[1]
    refused = other.run("why", "-n", owner.namespace)
    assert refused.returncode == 1
    assert "lonely" not in other.steer("why") + refused.stdout + refused.stderr + other.request("/why")[1]


def test_the_dashboard_and_the_rest_routes_answer_only_the_owner(
    owner: Team, other: Team, revisions: dict[str, str]
) -> None:
    config_map = f"api/v1/namespaces/{owner.namespace}/configmaps/settings"
    for path in (
        f"/ui/api/history?apiVersion=v1&kind=ConfigMap&namespace={owner.namespace}&name=settings",
        f"/{config_map}",
        f"/why/{config_map}",
        f"/trace/{config_map}",
        f"/trace/{revisions['changed']}",
    ):
        assert owner.request(path)[0] == 200, path
        status, body = other.request(path)
        assert (status in (403, 404), owner.marker in body) == (True, False), path
    assert "settings" in owner.request(f"/changes?namespace={owner.namespace}")[1]
    for path in ("/changes", f"/changes?namespace={owner.namespace}"):
        assert "settings" not in other.request(path)[1]
    assert other.namespace in other.request("/ui/api/me")[1]


@pytest.mark.usefixtures("revisions")
def test_a_report_is_for_administrators(lab: Lab, owner: Team, other: Team, tmp_path: Path) -> None:
    report = tmp_path / "report.gz"
    assert "Forbidden" in other.run("report", str(report)).stderr
    assert not report.exists()
    lab.steer("report", "--since", "5s", str(report))
    assert owner.namespace.encode() in gzip.decompress(report.read_bytes())


@pytest.mark.release
def test_only_the_owner_undoes_its_change(lab: Lab, owner: Team, other: Team) -> None:
    def stored() -> Document:
        return lab.client.get("configmaps", "undone", owner.namespace)

    for value in ("before", "after"):
        owner.apply(settings(value) | {"metadata": {"name": "undone"}})
    changed = stored()
    revision = changed["metadata"]["resourceVersion"]
    for command in (("undo", revision), ("-n", owner.namespace, "undo", "cm/undone")):
        assert other.run(*command).returncode == 1
    assert other.request(f"/undo/{revision}", "POST")[0] in (403, 404)
    assert stored() == changed
    owner.steer("undo", revision)
    assert stored()["data"] == {"value": "before"}
