"""`steer delete` of an object that somebody else has deleted since it was listed."""

import asyncio
from types import SimpleNamespace

import pytest

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.commands.objects import delete


class Emptied:
    async def unary(self, *_, **__):
        raise ApiError("NotFound", 'pods "web" not found')


@pytest.mark.parametrize(
    ("words", "code"),
    [("web", 1), ("web --ignore-not-found", 0), ("--all", 0), ("-l app=web", 0), ("--field-selector a=b", 0)],
)
def test_it_is_an_error_only_if_the_object_was_named(words, code, monkeypatch):
    async def chosen(*_):
        return [(SimpleNamespace(key="pods", names=("web",)), "default")]

    monkeypatch.setattr(delete, "select_objects", chosen)
    session = SimpleNamespace(timeout=1.0, run=lambda work: asyncio.run(work(AsyncClient(Emptied()))))
    assert delete.delete.main(["pods", *words.split()], obj=session, standalone_mode=False) == code
