"""A user of some namespaces lands in one of them, and is offered only what they may do."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest
from playwright.sync_api import expect

from tests.integration.dashboard.shop import DEPLOY, WEB, Shop, button, go, link
from tests.support.browser import steer_ui
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import named

pytestmark = pytest.mark.release

TIMEOUT_MS = PATIENCE_S * 1000


def test_a_viewer_lands_in_their_namespace_without_buttons_or_refusals(shop: Shop) -> None:
    shop.steer(DEPLOY, "create rolebinding vera --clusterrole=view --user=vera")
    with shop.page("vera") as page:
        page.get_by_role("heading", name="No problems in shop").wait_for()
        assert page.get_by_label("Namespace").locator("option").all_inner_texts() == ["shop"]
        for name in ("Nodes", "Users", "Helm releases", "Backups", "Apply YAML"):
            link(page, name).wait_for(state="detached")
        assert "forbidden" not in page.get_by_role("main").inner_text()
        go(page, f"{WEB}?tab=yaml")
        button(page, "Copy").wait_for()
        link(page, "Terminal").wait_for(state="detached")  # all permissions of the page are known by now
        assert page.get_by_role("main").get_by_role("button").all_inner_texts() == ["Copy"]
        go(page, "pods?namespace=default")
        page.get_by_text("You do not have permission to list pods in namespace default.").wait_for()


def test_a_list_stays_current_for_a_user_who_may_not_watch(shop: Shop) -> None:
    """As in lensapp/lens#2209."""
    shop.steer(
        "create role reader --verb=get,list --resource=pods,deployments",
        "create rolebinding reader --role=reader --user=lisa",
    )
    with shop.page("lisa") as page:
        page.get_by_text("No workloads yet").wait_for()
        shop.steer(DEPLOY)
        page.get_by_role("table").get_by_role("link", name="web").wait_for()
        assert "out of date" not in page.locator("body").inner_text()


def test_a_pod_has_its_log_for_a_user_who_may_not_list_pods(shop: Shop) -> None:
    """As in kubernetes-sigs/headlamp#4674."""
    shop.steer(
        "run web --image=good",
        "create role getter --verb=get --resource=pods,pods/log",
        "create rolebinding getter --role=getter --user=gus",
    )
    shop.cluster.print_log("web", "shop", text="serving")
    with shop.page("gus") as page:
        go(page, "object/core/v1/pods/shop/web")
        link(page, "Logs").click()
        page.get_by_role("log").get_by_text("serving").wait_for()


def test_each_action_is_offered_by_its_own_permission(shop: Shop) -> None:
    shop.steer(
        DEPLOY,
        "create rolebinding sam --clusterrole=view --user=sam",
        "create role scaler --verb=patch --resource=deployments/scale --resource-name=web",
        "create rolebinding scaler --role=scaler --user=sam",
    )
    with shop.page("sam") as page:
        go(page, WEB)
        buttons = page.get_by_role("group", name="Actions").get_by_role("button")
        expect(buttons).to_have_text(["Scale"], timeout=TIMEOUT_MS)
        buttons.click()
        page.get_by_label("Replicas").fill("3")
        page.get_by_text("spec.replicas: 2 → 3").wait_for()
        page.keyboard.press("Enter")
        page.get_by_text("Done.").wait_for()
    assert shop.get("deployments", "web")["spec"]["replicas"] == 3


def test_an_owner_applies_yaml_to_their_namespace_without_listing_namespaces(shop: Shop) -> None:
    shop.steer("create rolebinding olga --clusterrole=admin --user=olga")
    with shop.page("olga") as page:
        link(page, "Apply YAML").click()
        page.get_by_role("textbox", name="YAML").fill(json.dumps(named("ConfigMap", "settings")))
        button(page, "Review changes").click()
        button(page, "Apply").click()
        page.get_by_text("Done.").wait_for()
    assert shop.get("configmaps", "settings")


def test_a_token_lands_in_the_namespace_of_its_role(shop: Shop) -> None:
    shop.steer("create serviceaccount ci", "create rolebinding ci --clusterrole=admin --serviceaccount=shop:ci")
    command = [sys.executable, "-m", "steersman_cli", "--config", str(shop.cluster.kubeconfig), "-n", "shop"]
    token = subprocess.run([*command, "create", "token", "ci"], capture_output=True, text=True, check=True).stdout
    with shop.browser.new_context(ignore_https_errors=True) as context:
        context.set_default_timeout(TIMEOUT_MS)
        page = context.new_page()
        page.goto(f"{shop.cluster.server}/ui/")
        page.get_by_label("Or enter a token").fill(token)
        button(page, "Sign in").click()
        page.get_by_role("heading", name="No problems in shop").wait_for()


def test_a_revoked_user_is_told_so_and_can_copy_their_draft(shop: Shop) -> None:
    shop.steer("user add rita --role=edit --namespace=shop --file={folder}/rita")
    with steer_ui(shop.folder / "rita") as url, shop.browser.new_context() as context:
        context.set_default_timeout(TIMEOUT_MS)
        page = context.new_page()
        page.goto(url)
        link(page, "Apply YAML").click()
        page.get_by_role("textbox", name="YAML").fill("kind: Unfinished")
        shop.steer("user revoke rita")
        page.get_by_text("they have been revoked").wait_for()
        assert page.get_by_label("YAML to apply").input_value() == "kind: Unfinished"
