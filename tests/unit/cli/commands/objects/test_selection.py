"""Which objects a command means."""

from types import SimpleNamespace
from typing import Any

import click
import pytest

from steersman.v1 import objects_pb2 as pb
from steersman_cli.commands.objects.selection import select_objects
from steersman_cli.framework.session import Session

PODS = pb.KindInfo(api_version="v1", kind="Pod", plural="pods", singular="pod", short_names=["po"], namespaced=True)
NODES = pb.KindInfo(api_version="v1", kind="Node", plural="nodes", singular="node")
NOTHING = {
    "files": (),
    "recursive": False,
    "selector": "",
    "field_selector": "",
    "all_namespaces": False,
    "everything": False,
}


class FakeClient:
    """Two pods in `shop`, whatever the selector."""

    async def kinds(self, **_: Any) -> list[pb.KindInfo]:
        return [PODS, NODES]

    async def list(self, _kind: str, namespace: str, *, labels: str, fields: str) -> Any:
        self.listed = namespace, labels, fields
        return SimpleNamespace(items=[{"metadata": {"name": name, "namespace": "shop"}} for name in ("a", "b")])


async def meant(words: str, *, unnamed: bool = False, **options: Any) -> list[tuple[str, str]]:
    session = Session(namespace="shop")
    found = await select_objects(session, FakeClient(), tuple(words.split()), {**NOTHING, **options}, unnamed=unnamed)
    return [(f"{target.info.plural}/{name}", place) for target, place in found for name in target.names]


async def test_names_labels_and_all_choose() -> None:
    assert await meant("po/x nodes/n") == [("pods/x", "shop"), ("nodes/n", "")]
    assert await meant("pod x y") == [("pods/x", "shop"), ("pods/y", "shop")]
    both = [("pods/a", "shop"), ("pods/b", "shop")]
    assert await meant("pods", selector="app=web") == both
    assert await meant("pods", everything=True) == both
    assert await meant("pods", unnamed=True) == both


@pytest.mark.parametrize(
    ("words", "options", "why"),
    [
        ("pods", {}, "no name was specified"),
        ("pods x", {"selector": "a=b"}, "name cannot be provided when a selector is specified"),
        ("ships x", {}, 'the server doesn\'t have a resource type "ships"'),
        ("pod/x y", {}, "there is no need to specify a resource type as a separate argument"),
        ("pod/x/y", {}, "must have a single resource and name"),
    ],
)
async def test_what_chooses_nothing_is_refused(words: str, options: dict, why: str) -> None:
    with pytest.raises(click.ClickException, match=why):
        await meant(words, **options)
