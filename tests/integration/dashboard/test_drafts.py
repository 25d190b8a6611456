"""A draft outlives its object and is merged onto a colleague's change, and a deleted object has a page."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import Page

from tests.integration.dashboard.shop import CONFIGURE, DEPLOY, SETTINGS, WEB, Shop, button, go, link
from tests.support.testclusters import definition, named

pytestmark = pytest.mark.release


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
    """All values pass through the editor's text. In rancher/dashboard#10066, that changed their line breaks."""
    values = {"crlf": "a\r\nb\r\n", "blank": "a \nb\n\n\n", "long": "word " * 400 + "\nx: y" * 1000, "mode": "0755"}
    values |= {"documents": "a\n---\nb\n...\n", "tab": "a\n\tb\n", "merge": "<<"}
    shop.cluster.client.create(named("ConfigMap", "settings", data={"a": "1"} | values), namespace="shop")
    edit(page, SETTINGS, 'a: "1"', 'a: "mine"')
    shop.steer("delete configmap/settings")
    link(page, "Pods").click()
    link(page, "Edit of settings").click()
    button(page, "Review changes").click()
    save(page, "Apply")
    assert shop.get("configmaps", "settings")["data"] == {"a": "mine"} | values


def test_a_large_integer_is_shown_and_saved_exactly(shop: Shop, page: Page) -> None:
    """JavaScript rounds it, as in longkai/kubernetes-yaml-formatter#32. An edit writes a changed list as a whole."""
    client, number = shop.cluster.client, 1234567890123456789
    client.create(definition("Widget"))
    client.wait("customresourcedefinitions", "widgets.example.com", "Established")
    spec = {"channels": [{"id": number, "name": "old"}]}
    client.create(named("Widget", "chat", "example.com/v1", spec=spec), namespace="shop")
    address = "object/example.com/v1/widgets/shop/chat"
    go(page, address)
    page.get_by_role("region", name="Settings").get_by_text(str(number)).wait_for()
    edit(page, address, "name: old", "name: new")
    button(page, "Review changes").click()
    save(page)
    assert shop.get("widgets", "chat")["spec"] == {"channels": [{"id": number, "name": "new"}]}


def test_a_deletion_is_undone_from_the_overview(shop: Shop, page: Page) -> None:
    shop.steer(DEPLOY, "delete deployment/web")
    go(page, "?namespace=shop")
    page.get_by_role("link", name="removed Deployment web").click()
    button(page.locator(".history > li", has_text="deleted it").first, "Undo").click()  # the latest one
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
