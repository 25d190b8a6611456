"""The dashboard's editor while members fail."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path

import pytest
from playwright.async_api import Page

from tests.integration.rest.dashboard import GO, Open
from tests.integration.served import InProcessCluster
from tests.support.patience import until

pytestmark = pytest.mark.release

SETTINGS = "/api/v1/namespaces/default/configmaps/settings"


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[InProcessCluster]:
    """Three members. The first one serves the dashboard, and is a follower."""
    async with InProcessCluster(tmp_path, 3) as members:
        if await leader_of(members) == members.members[0].config.name:
            members.members.reverse()
            members._rest.reverse()
        document = {"metadata": {"name": "settings"}, "data": {"mode": "old"}}
        await members.rest().made(SETTINGS.removesuffix("/settings"), document)
        yield members


async def leader_of(cluster: InProcessCluster) -> str:
    return str((await cluster.rest().get("/ui/api/members")).json.get("leader", ""))


async def stop(cluster: InProcessCluster, name: str) -> None:
    (member,) = [member for member in cluster.members if member.config.name == name]
    cluster.members.remove(member)
    await member.stop()


async def review_an_edit(page: Page) -> None:
    await page.evaluate(GO, "object/core/v1/configmaps/default/settings?tab=yaml")
    await page.get_by_role("button", name="Edit").click()
    editor = page.get_by_role("textbox", name="YAML")
    await editor.fill((await editor.input_value()).replace("mode: old", "mode: new"))
    await page.get_by_role("button", name="Review changes").click()
    await page.get_by_role("region", name="Forecast").get_by_text("data.mode").wait_for()


async def test_a_forecast_is_confirmed_after_a_change_of_leader(cluster: InProcessCluster, opened: Open) -> None:
    async with opened() as page:
        await review_an_edit(page)
        old = await leader_of(cluster)
        await stop(cluster, old)

        async def has_new_leader() -> bool:
            return await leader_of(cluster) not in ("", old)

        await until(has_new_leader, "another member leads")
        await page.get_by_role("button", name="Save").click()
        await page.get_by_text("Done.").wait_for()
        await page.get_by_role("button", name="Close").click()
        await page.locator("pre.yaml", has_text="mode: new").wait_for()  # the watch has continued
    assert (await cluster.rest().get(SETTINGS)).json["data"] == {"mode": "new"}


async def test_the_draft_stays_if_the_member_fails_during_a_save(cluster: InProcessCluster, opened: Open) -> None:
    async with opened() as page:
        await review_an_edit(page)
        survivor = cluster.rest(1)
        async with page.expect_request("**/local/perform"):
            await page.get_by_role("button", name="Save").click()
        await stop(cluster, cluster.members[0].config.name)
        dialog = page.get_by_role("dialog")
        await dialog.get_by_role("button", name="Close").wait_for()
        if "Done." in await dialog.inner_text():
            assert (await survivor.get(SETTINGS)).json["data"] == {"mode": "new"}
            return
        assert await dialog.get_by_role("alert").inner_text()
        await dialog.get_by_role("button", name="Close").click()
        await page.get_by_role("button", name="Show the last known data").click()
        assert "mode: new" in await page.get_by_role("textbox", name="YAML").input_value()
