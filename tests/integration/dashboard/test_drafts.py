"""A draft outlives its object and is merged onto a colleague's change, and a deleted object has a page."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import Page

from tests.integration.dashboard.shop import CONFIGURE, DEPLOY, SETTINGS, WEB, Shop, button, go, link
from tests.support.testclusters import named

pytestmark = pytest.mark.suite("dashboard")


def edit(page: Page, address: str, old: str, new: str) -> None:
    go(page, f"{address}?tab=yaml")
    button(page, "Edit").click()
    editor = page.get_by_role("textbox", name="YAML")
    assert old in editor.input_value()
    editor.fill(editor.input_value().replace(old, new, 1))


def save(page: Page, verb: str = "Save") -> None:
    dialog = page.get_by_role("dialog")
    button(dialog, verb).click()
    dialog.get_by_text("Done.").wait_for()
    button(dialog, "Close").click()


def test_only_the_field_in_conflict_is_in_question(shop: Shop, page: Page) -> None:
    shop.cluster.client.create(named("ConfigMap", "settings", data={"a": "1", "b": "\x7f\x85"}), namespace="shop")
    edit(page, SETTINGS, 'a: "1"', 'a: "mine"')
    shop.cluster.client.patch("configmaps", "settings", {"data": {"a": "theirs", "c": "new"}}, "shop")
    button(page, "Review changes").click()
    page.get_by_label("Use my version of data.a").check()
    forecast = page.get_by_role("region", name="Forecast")
    forecast.get_by_text("theirs").wait_for()
    assert forecast.locator("code").all_inner_texts() == ['data.a: "theirs" → "mine"']
    save(page)
    assert shop.get("configmaps", "settings")["data"] == {"a": "mine", "b": "\x7f\x85", "c": "new"}


def test_a_draft_is_saved_onto_an_object_that_was_replaced(shop: Shop, page: Page) -> None:
    shop.steer(CONFIGURE)
    edit(page, SETTINGS, 'a: "1"', 'a: "mine"')
    shop.write("new.json", named("ConfigMap", "settings", data={"a": "1", "b": "replaced"}))
    shop.steer("replace --force -f {folder}/new.json")
    link(page, "Pods").click()
    link(page, "Edit of settings").click()
    button(page, "Review changes").click()
    save(page)
    assert shop.get("configmaps", "settings")["data"] == {"a": "mine", "b": "replaced"}


def test_a_draft_creates_its_deleted_object_again(shop: Shop, page: Page) -> None:
    shop.steer(CONFIGURE)
    edit(page, SETTINGS, 'a: "1"', 'a: "mine"')
    shop.steer("delete configmap/settings")
    link(page, "Pods").click()
    link(page, "Edit of settings").click()
    button(page, "Review changes").click()
    save(page, "Apply")
    assert shop.get("configmaps", "settings")["data"] == {"a": "mine", "b": "1"}


def test_a_deletion_is_undone_from_the_overview(shop: Shop, page: Page) -> None:
    shop.steer(DEPLOY, "delete deployment/web")
    go(page, "?namespace=shop")
    page.get_by_role("link", name="removed Deployment web").click()
    button(page.locator(".history > li", has_text="deleted it"), "Undo").click()
    button(page, "Undo change").click()
    page.get_by_text("The change was undone.").wait_for()
    button(page, "Close").click()
    button(page, "Scale").wait_for()
    assert shop.get("deployments", "web")["spec"]["replicas"] == 2


def test_a_mistake_is_explained_without_json_and_keeps_the_text(shop: Shop, page: Page) -> None:
    shop.steer(DEPLOY)
    edit(page, WEB, "replicas: 2", "replicas: two")
    button(page, "Review changes").click()
    problem = page.get_by_role("dialog").get_by_role("alert").inner_text()
    assert ("spec.replicas" in problem, "{" in problem) == (True, False), problem
    button(page, "Cancel").click()
    assert "replicas: two" in page.get_by_role("textbox", name="YAML").input_value()

    link(page, "Apply YAML").click()
    containers = [None, {"name": "app", "image": "good"}]  # a dash without anything after it
    page.get_by_role("textbox", name="YAML").fill(json.dumps(named("Pod", "a", spec={"containers": containers})))
    button(page, "Review changes").click()
    assert "spec.containers" in page.get_by_role("dialog").get_by_role("alert").inner_text()


def test_a_new_users_kubeconfig_survives_escape(page: Page) -> None:
    go(page, "users")
    button(page, "Add user").click()
    page.get_by_label("User name").fill("dora")
    button(page.get_by_role("dialog"), "Add user").click()
    download = button(page, "Download dora.kubeconfig")
    download.wait_for()
    for _ in range(3):
        page.keyboard.press("Escape")
    with page.expect_download() as saved:
        download.click()
    assert "client-key-data" in saved.value.path().read_text()
    button(page, "Close").click()
