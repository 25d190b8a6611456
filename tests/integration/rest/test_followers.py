"""REST at a member that does not lead: writes reach the leader, reads and watches are its own and never behind."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

from tests.support.patience import PATIENCE_S

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"


async def test_every_member_serves_reads_writes_and_watches(cluster: Any, tmp_path_factory: Any) -> None:
    folder: Path = tmp_path_factory.mktemp("three")
    three = type(cluster)(folder, 3)
    try:
        await three.start()
        async with asyncio.timeout(PATIENCE_S):
            while not any(member.leadership.is_self for member in three.members):
                await asyncio.sleep(0.01)
        leader = next(n for n, member in enumerate(three.members) if member.leadership.is_self)
        one, other = (three.rest(n) for n in range(3) if n != leader)
        body = {"metadata": {"name": "a"}, "data": {"k": "1"}}
        async with other.watch(f"{CONFIG_MAPS}?watch=true&fieldSelector=metadata.name%3Da") as watch:
            made = await one.made(CONFIG_MAPS, body)
            assert await watch.next_summary() == ("ADDED", "a")
        for number in range(20):  # a read after an answered write sees it, at any member
            patch = {"data": {"k": str(number)}}
            done = await one.ask("PATCH", f"{CONFIG_MAPS}/a", patch, Content_Type="application/merge-patch+json")
            assert done.status == 200
            seen = (await other.get(f"{CONFIG_MAPS}/a")).json
            assert seen["metadata"]["resourceVersion"] == done.json["metadata"]["resourceVersion"]
        assert seen["metadata"]["uid"] == made["metadata"]["uid"]
        again = await one.ask("POST", CONFIG_MAPS, body)
        assert (again.status, again.json["reason"]) == (409, "AlreadyExists")
        alice = three.rest((leader + 1) % 3, user="alice")  # the leader refuses whom the caller is, not who carried it
        refused = await alice.ask("POST", CONFIG_MAPS, {"metadata": {"name": "b"}})
        assert (refused.status, '"alice" cannot create' in refused.message) == (403, True)
        gone = await asyncio.gather(*(client.ask("DELETE", f"{CONFIG_MAPS}/a") for client in (one, other)))
        assert sorted(answer.status for answer in gone) == [200, 404]
    finally:
        await three.stop()
