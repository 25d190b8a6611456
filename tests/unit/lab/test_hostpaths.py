"""The list of the machine's paths that an older lab's pods write."""

import json
from types import SimpleNamespace

import pytest

from steersman.errors import ApiError
from steersman_lab import hostpaths, topology
from steersman_lab.topology import LabError, Topology
from tests.support.objects import pod


@pytest.fixture
def lab(tmp_path, monkeypatch):
    """A lab whose node was last booted by an older version."""
    monkeypatch.setattr(topology, "STATE_ROOT", tmp_path)
    lab = Topology("old", 1, 1)
    (lab.directory / "hosts/node-1/etc").mkdir(parents=True)
    (lab.directory / "hosts/node-1/host.json").write_text("{}")
    return lab


def api(**objects):
    async def list_objects(kind):
        if isinstance(items := objects.get(kind, []), Exception):
            raise items
        return SimpleNamespace(items=items)

    return SimpleNamespace(list=list_objects)


def writer(path, **mount):
    container = {"volumeMounts": [{"name": "data", "mountPath": "/data", **mount}]}
    return pod(container=container, volumes=[{"name": "data", "hostPath": {"path": path}}])


def on_node(lab):
    file = lab.directory / "hosts/node-1/etc" / hostpaths.FILE
    return json.loads(file.read_text()) if file.exists() else None


@pytest.mark.parametrize(
    ("path", "mount", "expected"),
    [
        ("/srv/data/", {"subPath": "part"}, ["/srv/data"]),
        ("/srv/data", {"readOnly": True}, []),
        ("/", {}, []),
        ("/", {"subPath": "srv/data"}, ["/srv/data"]),
        ("/", {"subPathExpr": "srv/logs/pod-$(NAME)"}, ["/srv/logs"]),
    ],
)
async def test_a_writable_mount_is_listed(lab, path, mount, expected):
    await hostpaths.list_if_missing(lab, api(pods=[writer(path, **mount)]))
    assert on_node(lab) == expected


async def test_a_node_gets_no_list_until_every_kind_has_been_read(lab):
    hostpaths.configure(lab, lab.workers[0])
    with pytest.raises(LabError, match="Repeat the command"):
        await hostpaths.list_if_missing(lab, api(podtemplates=ApiError("ServiceUnavailable", "no leader")))
    assert on_node(lab) is None
    assert await hostpaths.list_if_missing(lab, api(pods=[writer("/first")])) == ["/first"]


async def test_later_pods_add_nothing_to_the_list(lab):
    await hostpaths.list_if_missing(lab, api(pods=[writer("/first")]))
    await hostpaths.list_if_missing(lab, api(pods=[writer("/later")]))
    assert on_node(lab) == ["/first"]
