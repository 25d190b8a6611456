"""A container that writes to its image's VOLUME while its claim stays empty is reported."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.types import Pod
from steersman_common.nodes.inspections import MisplacedData
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from steersman_node.host import filesearch
from steersman_node.host.isolation import in_thread
from steersman_node.pods import misplaced, monitors


@pytest.fixture
def find(pod, tmp_path):
    async def find(written, *, source=None, more=(), **mount):
        container = {"name": "main", "volumeMounts": [{"name": "v", "mountPath": "/var/data", **mount}, *more]}
        volume = {"name": "v", **(source or {"persistentVolumeClaim": {"claimName": "db"}})}
        host = SimpleNamespace(
            runtime=SimpleNamespace(written_volumes=AsyncMock(return_value=written)),
            volumes=SimpleNamespace(path=lambda _pod, _volume: tmp_path),
            in_thread=in_thread,
        )
        local = SimpleNamespace(every=lambda: [SimpleNamespace(name="main", container_id="1")])
        return await misplaced.find(host, Pod.from_dict(pod(containers=[container], volumes=[volume])), local)

    return find


async def test_a_claim_with_only_directories_and_empty_files_is_empty(find, tmp_path):
    (tmp_path / "lost+found").mkdir()
    (tmp_path / "data").mkdir()  # the mount point of a VOLUME below the claim's path
    (tmp_path / ".keep").touch()
    (tmp_path / "out").symlink_to("/etc")
    assert await find(["/srv/db", "/tmp"]) == (MisplacedData("main", ("/srv/db",), "db", "/var/data"),)


async def test_a_claim_that_is_used_is_not_reported(find, tmp_path):
    (tmp_path / "deep").mkdir()
    (tmp_path / "deep" / "rows").write_text("1")
    assert await find(["/srv/db"]) == ()


async def test_only_the_mounted_part_of_a_shared_claim_counts(find, tmp_path):
    (tmp_path / "other-application").write_text("1")
    (tmp_path / "db").mkdir()
    assert len(await find(["/srv/db"], subPath="db")) == 1


async def test_an_empty_claim_beside_a_used_one_is_not_reported(find, tmp_path):
    (tmp_path / "rows").write_text("1")
    (tmp_path / "backups").mkdir()
    assert await find(["/logs"], subPath="backups", more=[{"name": "v", "mountPath": "/srv/db"}]) == ()


async def test_a_claim_that_is_too_large_to_search_is_not_called_empty(find, tmp_path, monkeypatch):
    monkeypatch.setattr(filesearch, "MAX_SEARCHED", 1)
    (tmp_path / "a" / "b").mkdir(parents=True)
    assert await find(["/srv/db"]) == ()


@pytest.mark.parametrize(
    ("written", "options"),
    [
        ([], {}),
        (["/tmp", "/var/cache/nginx"], {}),
        (["/srv/db"], {"readOnly": True}),
        (["/srv/db"], {"source": {"emptyDir": {}}}),
    ],
)
async def test_nothing_is_reported_without_data_or_without_a_claim_for_it(find, written, options):
    assert await find(written, **options) == ()


@pytest.mark.parametrize(("annotations", "warnings"), [({}, 1), ({CONTAINER_OPTIONS: '{"restart": "always"}'}, 0)])
async def test_a_container_with_docker_options_is_not_warned_a_second_time(pod, monkeypatch, annotations, warnings):
    data = MisplacedData("main", ("/srv/db",), "db", "/var/data")
    monkeypatch.setattr(misplaced, "find", AsyncMock(return_value=(data,)))
    host = SimpleNamespace(sleep=AsyncMock(side_effect=[None, asyncio.CancelledError]), events=Mock())
    document = pod(containers=[{"name": "main"}], metadata={"annotations": annotations})

    with pytest.raises(asyncio.CancelledError):
        await monitors.warn_of_misplaced_data(SimpleNamespace(host=host, pod=Pod.from_dict(document), local=None))

    assert host.events.pod.call_count == warnings
