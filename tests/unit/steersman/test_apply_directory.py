"""`apply` reads a directory as `steer apply -f` does."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from steersman.client import AsyncClient
from steersman.v1 import objects_pb2 as pb


class Recorder:
    """A transport that accepts every object, and records its name."""

    def __init__(self) -> None:
        self.names: list[str] = []

    async def unary(self, _service: str, _method: str, request: pb.ApplyRequest, **_: Any) -> pb.WriteResponse:
        self.names.append(json.loads(request.object.json)["metadata"]["name"])
        return pb.WriteResponse(object=request.object, outcome=pb.WriteResponse.CREATED)


def config_map(name: str) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}})


async def test_manifests_are_applied_in_name_order_without_subdirectories(tmp_path: Path) -> None:
    (tmp_path / "nested.yaml").mkdir()
    for name in ("c.json", "a.yaml", "b.yml", "notes.txt", "nested.yaml/d.yaml"):
        (tmp_path / name).write_text(config_map(name))
    (tmp_path / "empty.yaml").touch()
    (tmp_path / ".#a.yaml").symlink_to("an editor's lock")
    recorder = Recorder()
    await AsyncClient(recorder).apply(tmp_path, check=True)
    assert recorder.names == ["a.yaml", "b.yml", "c.json"]


@pytest.mark.parametrize(
    ("name", "text", "message"),
    [
        ("z.yaml", "a: [", r"z\.yaml: not YAML"),
        ("values.yaml", "replicas: 2", r"values\.yaml: kind not set"),
        ("kustomization.yaml", "resources: [a.yaml]", r"kustomization\.yaml is input for kustomize"),
    ],
)
async def test_faulty_file_is_named_and_nothing_is_applied(tmp_path: Path, name: str, text: str, message: str) -> None:
    (tmp_path / "a.yaml").write_text(config_map("a"))
    (tmp_path / name).write_text(text)
    recorder = Recorder()
    with pytest.raises(ValueError, match=message):
        await AsyncClient(recorder).apply(tmp_path)
    assert recorder.names == []


@pytest.mark.parametrize(("name", "message"), [(".gitkeep", "recognized file extensions"), ("a.yaml", "no objects")])
async def test_directory_without_objects_is_an_error(tmp_path: Path, name: str, message: str) -> None:
    (tmp_path / name).touch()
    with pytest.raises(ValueError, match=message):
        await AsyncClient(Recorder()).apply(tmp_path)


async def test_directory_given_as_string_asks_for_a_path(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"pass Path\("):
        await AsyncClient(Recorder()).apply(str(tmp_path))
