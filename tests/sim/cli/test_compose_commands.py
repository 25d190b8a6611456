"""`compose images`, `stats`, `version` and `exec --user`, in a directory without the Compose file."""

import json
from types import SimpleNamespace

import pytest

from steersman.client import AsyncClient
from steersman.errors import bad_request
from steersman.version import VERSION
from steersman_cli.commands.apps.compose import stats

SERVICE = {"image": "x", "restart": "always"}


@pytest.fixture
def measured(cluster, namespace, monkeypatch):
    """The services that have metrics. A simulated cluster has none."""
    services = set()
    list_objects = AsyncClient.list

    async def list_with_metrics(client, kind, *args, **options):
        if kind != stats.POD_METRICS:
            return await list_objects(client, kind, *args, **options)
        pods = await list_objects(client, "pods", namespace)
        containers = [{"name": name, "usage": {"cpu": "1500000000n", "memory": "16Mi"}} for name in services]
        return SimpleNamespace(items=[{"metadata": pod["metadata"], "containers": containers} for pod in pods])

    monkeypatch.setattr(AsyncClient, "list", list_with_metrics)
    monkeypatch.setattr(stats, "POLL_S", 0)
    monkeypatch.setattr(stats, "FIRST_SAMPLE_POLLS", 2)
    return services


def test_images_of_a_project_without_containers_is_an_empty_list(compose):
    assert json.loads(compose("images --format json")) == {"images": []}


def test_images_splits_names_into_repository_and_tag(start, compose):
    digest = f"sha256:{'a' * 64}"
    start(a={"image": "nginx"}, b={"image": "registry.test:5000/app:2"}, c={"image": f"redis@{digest}"})
    names = [line.split()[1:3] for line in compose("images").splitlines()[1:]]
    assert names == [["nginx", "latest"], ["registry.test:5000/app", "2"], ["redis", "<none>"]]
    assert "nginx" not in compose("images b")
    assert "no such service: d" in compose("images d", 1)


def test_images_lists_the_pods_once_and_no_workloads(start, compose, monkeypatch):
    start(web=SERVICE)
    kinds = []
    list_objects = AsyncClient.list

    def recorded(client, kind, *arguments, **options):
        kinds.append(getattr(kind, "KIND", kind))
        return list_objects(client, kind, *arguments, **options)

    monkeypatch.setattr(AsyncClient, "list", recorded)

    compose("images web")

    assert sorted(kinds) == ["Node", "Pod", "configmaps"]


def test_stats_shows_usage_against_the_limit(start, compose, measured):
    start(web=SERVICE | {"mem_limit": str(64 << 20)}, db=SERVICE)
    measured.add("web")
    assert compose("stats --no-stream web").splitlines()[1].split()[1:] == [
        "150.00%",
        "16.0MiB",
        "/",
        "64.0MiB",
        "25.00%",
    ]


def test_stats_fails_if_a_running_container_is_never_measured(start, compose, measured):
    start(web=SERVICE, db=SERVICE)
    measured.add("web")
    output = compose("stats --no-stream", 1)
    assert "150.00%" in output
    assert "have not reported the usage of db-" in output


def test_version_prints_only_the_number_with_short(compose):
    assert compose("version --short") == f"{VERSION}\n"


def test_an_older_version_cannot_run_a_command_without_its_user(start, compose, monkeypatch):
    async def exec_as_before(_client, request):
        assert not request.command, "the command would run as the container's user"
        raise bad_request("you must specify at least one command for the container")

    start(db=SERVICE)
    monkeypatch.setattr(AsyncClient, "exec", exec_as_before)
    assert "nothing was run: --user needs Steersman 0.10" in compose("exec -T --user postgres db id", 1)
