"""A page never shows other data than it claims, and the past has its changes, its search and its logs."""

from __future__ import annotations

import datetime as dt
import os
import re
import signal

import pytest
from playwright.sync_api import Page

from steersman.clock import SystemClock, rfc3339_micro
from tests.integration.dashboard.shop import CONFIGURE, DEPLOY, WEB, Shop, button, go, link
from tests.support.testclusters import definition, named

pytestmark = pytest.mark.release


def time_from_now(days: int = 0) -> str:
    return rfc3339_micro(SystemClock().now() + dt.timedelta(days=days))


def only_pod(shop: Shop) -> str:
    shop.steer("create deployment web --image=good")
    shop.settle()
    (pod,) = shop.pods()
    return str(pod["metadata"]["name"])


def test_a_time_outside_the_history_shows_no_data(shop: Shop, page: Page) -> None:
    shop.steer(DEPLOY)
    row = page.get_by_role("table").get_by_role("link", name="web")
    for days in (-30, 30):
        go(page, "workloads")
        row.wait_for()
        go(page, f"workloads?at={time_from_now(days)}")
        page.get_by_role("heading", name="No data for").wait_for()
        assert row.count() == 0
    button(page, "Show the present").click()
    row.wait_for()


def test_a_hanging_member_replaces_the_data_until_it_answers(shop: Shop, page: Page) -> None:
    go(page, f"{WEB}?tab=log")
    only_pod(shop)
    page.get_by_text("Following.").wait_for()
    member = shop.cluster._process._process.pid
    os.kill(member, signal.SIGSTOP)
    try:
        page.get_by_role("heading", name="No current data").wait_for()
        assert not page.get_by_role("heading", name="web").is_visible()
        button(page, "Show the last known data").click()
        page.get_by_role("heading", name="web").wait_for()
        text = page.locator("body").inner_text()
        assert ("may be out of date" in text, "Following." in text, "Now" in text.split()) == (True, False, False)
    finally:
        os.kill(member, signal.SIGCONT)
    page.get_by_text("Following.").wait_for()
    page.get_by_text("may be out of date").wait_for(state="detached")


def test_the_past_has_its_changes_and_its_search_but_not_the_lists_of_today(shop: Shop, page: Page) -> None:
    shop.steer(CONFIGURE, "create ingress front --rule=store.example.test/=web:80")
    then = time_from_now()
    shop.steer("delete configmap/settings ingress/front")
    for number in range(6):
        shop.cluster.client.create(named("ConfigMap", f"later-{number}"), namespace="shop")
    go(page, f"?at={then}")
    changes = page.get_by_role("region", name="Recent changes by users")
    changes.get_by_text("created ConfigMap settings").wait_for()
    assert "later" not in changes.inner_text()
    for text, name in (("settings", "settings"), ("store.example", "front")):
        go(page, f"search/{text}?namespace=default&at={then}")
        page.get_by_role("table").get_by_role("link", name=name).wait_for()
    go(page, f"users?at={then}")
    page.get_by_text("keeps no history of this list").wait_for()
    go(page, "search/later-3?namespace=default")
    page.get_by_role("table").get_by_role("link", name="later-3").wait_for()


def test_the_past_has_related_objects_and_a_slow_log_or_search_says_that_it_is_unfinished(
    shop: Shop, page: Page
) -> None:
    shop.cluster.print_log(only_pod(shop), "shop", text="serving")
    then = time_from_now()
    go(page, f"{WEB}?at={then}")
    page.get_by_role("region", name="Related objects").get_by_text("ReplicaSet").wait_for()
    for address, slow, unfinished in (
        (f"{WEB}?tab=log&at={then}", "/log", "Loading…"),
        (f"search/web?at={then}", "/replicasets", "Searching…"),
    ):
        page.route(re.compile(rf"{slow}\?"), lambda _: None)
        with page.expect_request(re.compile(rf"{slow}\?")):
            go(page, address)
        note = page.get_by_role("main").get_by_text(unfinished)
        note.wait_for()
        page.unroute_all()  # which lets the held requests continue
        note.wait_for(state="detached")


def test_a_cut_log_says_so_and_is_searched_whole(shop: Shop, page: Page) -> None:
    text = "\n".join(["the first line", *(f"line {number}" for number in range(3003)), "wide " * 400])
    shop.cluster.print_log(only_pod(shop), "shop", text=text)
    go(page, f"{WEB}?tab=log")
    page.get_by_text("Earlier lines are not loaded").wait_for()
    page.get_by_label("Wrap lines").uncheck()
    log = page.get_by_role("log")
    assert log.evaluate("log => { log.scrollLeft = 500; return log.scrollLeft }") == 500
    page.get_by_label("Search logs").fill("the first")
    log.get_by_text("line").wait_for()
    assert "Earlier lines" not in page.get_by_role("main").inner_text()


def test_a_very_long_line_is_cut_visibly_but_searched_and_downloaded_whole(shop: Shop, page: Page) -> None:
    """Such a line stopped the log in argoproj/argo-cd#3258. Wrapping it would freeze the page."""
    line = '{"key":"value"},' * 200_000 + "the end"
    shop.cluster.print_log(only_pod(shop), "shop", text=f"{line}\nthe next line")
    go(page, f"{WEB}?tab=log")
    log = page.get_by_role("log")
    log.get_by_text("the next line").wait_for()
    assert "more characters in the download" in log.inner_text()
    page.get_by_label("Search logs").fill("the end")
    log.locator("mark", has_text="the end").wait_for()
    assert len(log.inner_text()) < 20_000
    with page.expect_download() as saved:
        button(page, "Download").click()
    assert line in saved.value.path().read_text()


def test_the_past_has_the_log_of_a_container_that_has_restarted_since(shop: Shop, page: Page) -> None:
    pod = only_pod(shop)
    shop.cluster.print_log(pod, "shop", text="before the crash")
    then = time_from_now()
    shop.cluster.crash_pod(pod, "shop", once=True)
    shop.cluster.print_log(pod, "shop", text="after the crash")
    go(page, f"{WEB}?tab=log&at={then}")
    page.get_by_role("log").get_by_text("before the crash").wait_for()
    assert "after" not in page.get_by_role("log").inner_text()


def test_a_custom_workload_has_the_logs_of_its_replica_sets(shop: Shop, page: Page) -> None:
    client = shop.cluster.client
    client.create(definition("Rollout"))
    client.wait("customresourcedefinitions", "rollouts.example.com", "Established")
    rollout = client.create(named("Rollout", "web", "example.com/v1"), namespace="shop")
    owner = {"apiVersion": "example.com/v1", "kind": "Rollout", "name": "web", "controller": True}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "app", "image": "good"}]}}
    spec = {"selector": {"matchLabels": {"app": "web"}}, "template": template}
    replica_set = named("ReplicaSet", "web-1", "apps/v1", spec=spec)
    replica_set["metadata"]["ownerReferences"] = [owner | {"uid": rollout["metadata"]["uid"]}]
    client.create(replica_set, namespace="shop")
    go(page, "object/example.com/v1/rollouts/shop/web")
    link(page, "Logs").click()
    shop.cluster.print_log(shop.pods()[0]["metadata"]["name"], "shop", text="serving")
    page.get_by_role("log").get_by_text("serving").wait_for()


def test_an_overview_shows_only_its_namespace_and_says_if_there_is_none(shop: Shop, page: Page) -> None:
    spec = {"nodeSelector": {"disk": "none"}, "containers": [{"name": "app", "image": "good"}]}
    shop.cluster.client.create(named("Pod", "waiting", spec=spec), namespace="shop")
    unscheduled = page.get_by_role("region", name="Nodes").get_by_text("Unscheduled")
    unscheduled.wait_for()
    go(page, "?namespace=default")
    page.get_by_role("heading", name="in default").wait_for()
    assert unscheduled.count() == 0
    go(page, "?namespace=nosuch")
    page.get_by_text("Namespace nosuch does not exist.").wait_for()
    go(page, "search/100%")
    page.get_by_role("heading", name="100%").wait_for()
