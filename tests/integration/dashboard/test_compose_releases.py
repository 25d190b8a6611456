"""The dashboard lists the releases of Compose projects, and marks a project whose last release went wrong."""

from __future__ import annotations

import msgspec
import pytest
from playwright.sync_api import Page, expect

from steersman.clock import SystemClock
from steersman_common.pods import composereleases
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import Release, State
from tests.integration.dashboard.shop import Shop, go

pytestmark = pytest.mark.release

PROJECT = "my_blog"  # its objects have other names


def record(shop: Shop, number: int, state: State, **fields: object) -> None:
    release = Release(project=PROJECT, number=number, state=state, time=SystemClock().now(), user="ci", **fields)
    labels = {COMPOSE_PROJECT: PROJECT, composereleases.RELEASE: str(number)}
    metadata = {"name": composereleases.record_name(PROJECT, number), "namespace": "shop", "labels": labels}
    data = {composereleases.SUMMARY_KEY: msgspec.json.encode(release).decode()}
    shop.cluster.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})


def test_the_releases_are_listed_with_their_states(shop: Shop, page: Page) -> None:
    shop.steer("create deployment web --image=good", f"label deployment/web {COMPOSE_PROJECT}={PROJECT}")
    record(shop, 1, State.SUCCEEDED, commit="0123456789abcdef", dirty=True)
    record(shop, 2, State.ROLLED_BACK, error="service web exited with code 1")
    record(shop, 3, State.SUCCEEDED, restores=1)
    record(shop, 4, State.PENDING, holder="a killed command")

    go(page, "compose")
    page.get_by_role("link", name="4: interrupted").click()

    rows = page.get_by_role("row").filter(has_text=PROJECT)
    expect(rows).to_contain_text(["interrupted", "succeeded (current)", "rolled back", "0123456789 (dirty)"])
    expect(rows.nth(1)).to_contain_text("rollback to 1")
    expect(rows.nth(2)).to_contain_text("service web exited with code 1")
