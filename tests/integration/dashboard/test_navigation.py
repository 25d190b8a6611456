"""Addresses, the browser's history and tabs, and a phone's narrow screen."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.integration.dashboard.shop import Shop, button, go
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import named

pytestmark = pytest.mark.release

TIMEOUT_MS = PATIENCE_S * 1000


def create_maps(shop: Shop, count: int) -> None:
    for number in range(count):
        document = named("ConfigMap", f"map-{number}")
        document["metadata"]["labels"] = {"parity": "odd" if number % 2 else "even"}
        shop.cluster.client.create(document, namespace="shop")


def test_a_new_tab_opens_a_list_with_its_filter_and_order(shop: Shop, page: Page) -> None:
    create_maps(shop, 4)
    go(page, "configuration?namespace=shop")
    page.get_by_label("Filter").fill("parity=odd")
    page.get_by_role("columnheader", name="Name").get_by_role("button").dblclick()
    page.wait_for_url("**/*order=-Name*")
    page.evaluate("setTimeout(() => { for (const end = Date.now() + 3000; Date.now() < end; ); })")  # a busy tab
    other = page.context.new_page()
    other.goto(page.url)
    expect(other.get_by_role("table").locator("a.name")).to_have_text(["shop/map-3", "shop/map-1"], timeout=TIMEOUT_MS)


def test_back_returns_to_the_same_place_in_a_list(shop: Shop, page: Page) -> None:
    create_maps(shop, 40)
    page.set_viewport_size({"width": 390, "height": 844})
    go(page, "configuration?namespace=shop")
    row = page.get_by_role("link", name="map-35")
    row.click()
    page.get_by_role("heading", name="map-35").wait_for()
    page.go_back()
    expect(row).to_be_in_viewport(timeout=TIMEOUT_MS)


def test_on_a_phone_the_slider_keeps_its_place_and_suggestions_open_only_on_a_click(shop: Shop, page: Page) -> None:
    create_maps(shop, 12)
    page.set_viewport_size({"width": 390, "height": 500})
    slider = page.get_by_role("slider", name="Point in time")
    before = slider.bounding_box()
    slider.press("ArrowLeft")
    button(page, "Back to now").and_(page.locator(":enabled")).wait_for()
    assert slider.bounding_box() == before
    button(page, "Back to now").click()

    page.get_by_role("combobox", name="Search").fill("map-")
    suggestion = page.get_by_role("option", name="map-").nth(9)
    suggestion.dispatch_event("pointerdown")
    suggestion.scroll_into_view_if_needed()
    assert "object" not in page.url
    suggestion.click()
    page.get_by_role("heading", name="map-").wait_for()
