"""The runbook "Move a server from Docker Compose", on an installed host with a real Docker Engine.

Nothing here states what a container should see: that is what it saw under Docker. The tests follow each other.
"""

from __future__ import annotations

from dataclasses import dataclass

import pytest

from tests.provisioning.administrator import USER, Administrator
from tests.provisioning.commands import everywhere, switch_off, switch_on
from tests.provisioning.movedproject import (
    COPIED,
    DATA,
    DIRECTORY,
    EVENTS,
    Project,
    check_out,
    prepare_server,
)
from tests.provisioning.plays import Site
from tests.support.manual import runbook

pytestmark = [pytest.mark.release, pytest.mark.needs("postgresql"), pytest.mark.timeout(2400)]
HOSTS = (1, 1)  # the second host is a spare
RESTORE = "steer cluster restore --repo /mnt/backups --password-file /mnt/password --delete-missing-nodes --yes"


@dataclass(frozen=True, slots=True)
class Observed:
    """What the project showed under Docker."""

    data: dict[str, str]
    network: dict[str, str]
    survivors: dict[str, dict[str, object]]


@pytest.fixture(scope="module")
def docker(site: Site, admin: Administrator, tmp_path_factory: pytest.TempPathFactory) -> Project:
    server, _ = everywhere(site)
    prepare_server(admin, server, tmp_path_factory.mktemp("images"))
    project = Project(admin, server, "docker")
    project.compose("up --wait")
    project.await_services()
    project.write("first")
    return project


@pytest.fixture(scope="module")
def expected(docker: Project) -> Observed:
    survivors = {event: docker.survivors(event) for event in EVENTS}
    observed = Observed(docker.data(), docker.network(), survivors)
    print(observed)
    for name, output in (observed.data | observed.network).items():
        assert output, f"Docker shows nothing of {name}, so a comparison would prove nothing"
    return observed


@pytest.fixture(scope="module")
def steersman(docker: Project, expected: Observed) -> Project:
    """The project with `steer`, on a server that has a cluster now. It is not started yet."""
    docker.admin.follow(docker.host, runbook("move-from-compose.md", "Prepare"), {"DIRECTORY": DIRECTORY})
    return Project(docker.admin, docker.host, "steer")


@pytest.fixture(scope="module")
def moved(steersman: Project) -> Project:
    steersman.admin.follow(steersman.host, runbook("move-from-compose.md", "Move"))
    steersman.admin.follow(steersman.host, runbook("move-from-compose.md", "Move", 2))
    steersman.await_services()
    return steersman


@pytest.fixture(scope="module")
def data_after_move(moved: Project) -> dict[str, str]:
    return moved.data()


@pytest.fixture(scope="module")
def later_data(moved: Project) -> dict[str, str]:
    """The data after more has been written under Steersman."""
    moved.write("second")
    return moved.data()


def refusal(steersman: Project) -> str:
    """Return the error of an `up` that must start nothing."""
    message = steersman.compose("up --wait", code=1)
    print(message)
    assert steersman.admin.on(steersman.host, "steer get pods -n shop -o name") == ""
    return message


def test_docker_keeps_serving_beside_the_new_cluster(docker: Project, steersman: Project, expected: Observed) -> None:
    assert docker.network() == expected.network


def test_up_refuses_while_docker_runs_on_the_data(docker: Project, steersman: Project, expected: Observed) -> None:
    message = refusal(steersman)
    for service in ("web", "worker", "db", "redis"):
        assert f"shop-{service}-1" in message
    assert docker.data() == expected.data


def test_up_refuses_while_docker_would_start_at_the_next_boot(docker: Project, steersman: Project) -> None:
    docker.compose("stop")
    assert "docker update --restart=no shop-db-1" in refusal(steersman)


@pytest.mark.parametrize("kind", DATA)
def test_containers_see_the_same_data(kind: str, data_after_move: dict[str, str], expected: Observed) -> None:
    assert data_after_move[kind] == expected.data[kind]


def test_names_and_the_published_port_work_as_before(moved: Project, expected: Observed) -> None:
    assert moved.network() == expected.network


@pytest.mark.parametrize("event", EVENTS)
def test_a_container_keeps_as_much_as_under_docker(event: str, moved: Project, expected: Observed) -> None:
    assert moved.survivors(event) == expected.survivors[event]


def test_the_restarts_have_changed_nothing_else(moved: Project, expected: Observed) -> None:
    assert moved.data() == expected.data
    assert moved.network() == expected.network


def test_a_directory_is_shared_with_the_host_and_with_a_nested_mount(site: Site, moved: Project) -> None:
    site.on(moved.host, f"echo dropped >{DIRECTORY}/media/downloads/dropped")
    assert moved.inside("worker", "mv /downloads/dropped /downloads/taken; cat /downloads/taken") == "dropped\n"
    assert moved.inside("web", "cat /media/downloads/taken") == "dropped\n"
    assert site.on(moved.host, f"cat {DIRECTORY}/media/downloads/taken") == "dropped\n"


def test_a_backup_brings_everything_back_on_another_server(
    site: Site, admin: Administrator, moved: Project, later_data: dict[str, str], expected: Observed
) -> None:
    server, spare = everywhere(site)
    site.on(server, f"install -d -o {USER} /mnt/backups")
    assert "Complete" in admin.follow(server, runbook("backup.md", "Create a backup"))
    admin.on(server, "sudo install -o $USER ~/backup-password /mnt/password")
    switch_off(site, server)
    try:
        print(admin.on(spare, f"{RESTORE} 2>&1"))
        check_out(admin, spare)
        restored = Project(admin, spare, "steer")
        restored.await_services()
        assert restored.data() == later_data
        assert restored.network() == expected.network

        print(restored.compose("up --wait --force-recreate 2>&1"))
        restored.await_services()
        assert restored.data() == later_data
    finally:
        switch_off(site, spare)
        switch_on(site, server)
        moved.await_services()


def test_docker_finds_its_directories_and_volumes_again(
    admin: Administrator, docker: Project, later_data: dict[str, str], expected: Observed
) -> None:
    admin.follow(docker.host, runbook("move-from-compose.md", "Go back to Docker"))
    admin.follow(docker.host, runbook("move-from-compose.md", "Go back to Docker", 2))
    docker.await_services()
    assert docker.data() == later_data | {kind: expected.data[kind] for kind in COPIED}
    assert docker.network() == expected.network


def test_up_refuses_again_while_docker_runs(steersman: Project) -> None:
    assert "shop-db-1" in refusal(steersman)


def test_up_refuses_a_copy_that_is_older_than_dockers_volume(docker: Project, steersman: Project) -> None:
    docker.write("third")
    docker.compose("down")
    assert "shop_redis" in refusal(steersman)
    docker.compose("up --wait")
    docker.await_services()


def test_deleting_the_volumes_and_the_cluster_leaves_dockers_data(docker: Project, steersman: Project) -> None:
    before = docker.data()
    steersman.compose("down --volumes")
    steersman.admin.on(steersman.host, "steer cluster uninstall --yes --delete-volumes")
    docker.compose("up --wait --force-recreate")
    docker.await_services()
    assert docker.data() == before
