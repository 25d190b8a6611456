import asyncio
from unittest.mock import Mock

import pytest

from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.runtime.oci import userns
from steersman_node.runtime.oci.namespaces import Namespaces
from tests.support.patience import PATIENCE_S


def test_each_pod_has_users_of_its_own_for_as_long_as_it_is_there(tmp_path, fake_mounts, monkeypatch):
    monkeypatch.setattr(userns, "PODS", 2)
    namespaces, homes = Namespaces(tmp_path), [tmp_path / uid for uid in ("a", "b", "c")]
    for home in homes:
        home.mkdir()
    first, second = (namespaces._host_id(home) for home in homes[:2])
    assert {first, second} == {userns.FIRST_ID, userns.FIRST_ID + 65536}
    assert namespaces._host_id(homes[0]) == first
    (homes[0] / "of-an-older-agent").touch()
    for _ in range(2):
        namespaces.remove("a")
    assert namespaces.list() == ["b", "c"]
    assert namespaces._host_id(homes[2]) == first


def test_the_first_pods_of_two_nodes_have_different_users(tmp_path):
    homes = [tmp_path / "node-1" / "a", tmp_path / "node-2" / "b"]
    for home in homes:
        home.mkdir(parents=True)
    assert len({Namespaces(home.parent)._host_id(home) for home in homes}) == 2


async def test_an_unexpected_error_reaches_the_caller(tmp_path, monkeypatch):
    monkeypatch.setattr(Namespaces, "_create", Mock(side_effect=ValueError("damaged file")))
    with pytest.raises(RuntimeFailure, match="damaged file"):
        await asyncio.wait_for(Namespaces(tmp_path).create(Mock()), PATIENCE_S)
