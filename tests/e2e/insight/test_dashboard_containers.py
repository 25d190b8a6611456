"""The dashboard's terminals, logs and drains, with real containers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from pathlib import Path

import pytest
from playwright.sync_api import Page

from steersman.clock import SystemClock, rfc3339_micro
from tests.e2e.raised import Lab, deployment, eventually
from tests.integration.dashboard.shop import button, go, link
from tests.integration.registries import MockRegistry, noisy_image
from tests.support.browser import new_page, steer_ui

pytestmark = pytest.mark.release


@pytest.fixture
def page(lab: Lab, namespace: str, tmp_path: Path) -> Iterator[Page]:
    """The page of a Deployment with one running pod, for a user who may edit its namespace."""
    lab.apply(deployment("web", 1, "echo started; printf 'no newline'; exec sleep 1000"), namespace=namespace)
    lab.steer("user", "add", namespace, "--role=edit", f"--namespace={namespace}", f"--file={tmp_path / 'user'}")
    lab.wait_count(namespace, "app=web", 1)
    with steer_ui(tmp_path / "user") as url, new_page() as tab:
        tab.goto(url)
        tab.get_by_role("table").get_by_role("link", name="web").click()
        yield tab


def open_terminal(page: Page, command: str) -> None:
    link(page, "Terminal").click()
    page.get_by_text("Connected to").wait_for()
    page.keyboard.type(f"{command}\n")


def test_a_command_keeps_running_on_other_pages(lab: Lab, namespace: str, page: Page) -> None:
    (pod,) = lab.pods(namespace)
    open_terminal(page, "until [ -e /go ]; do sleep 1; done; touch /ran; echo done-$((6*7))")
    link(page, "Logs").click()
    link(page, "Pods").click()
    lab.in_pod(namespace, pod.name, "touch /go")
    eventually(lambda: "ran" in lab.in_pod(namespace, pod.name, "ls /").split(), "the command has continued")
    link(page, f"Terminal in {pod.name}").click()
    page.get_by_text("done-42").wait_for()

    lab.client.delete("pods", pod.name, namespace, grace=1)
    page.get_by_role("button", name=re.compile("Connect to web-")).wait_for()
    lab.wait_count(namespace, "app=web", 1)
    page.get_by_role("button", name=re.compile("Connect to web-")).click()
    page.get_by_text("Connected to").wait_for()


def test_a_flood_of_output_is_interrupted_and_a_revoked_users_shell_ends(lab: Lab, namespace: str, page: Page) -> None:
    (pod,) = lab.pods(namespace)
    open_terminal(page, "yes flood")
    page.get_by_text("flood", exact=True).first.wait_for()
    page.keyboard.press("Control+C")
    page.keyboard.type("echo calm-$((6*7)); sleep 777\n")
    page.get_by_text("calm-42").wait_for()
    eventually(lambda: "sleep 777" in lab.in_pod(namespace, pod.name, "ps"), "the command runs")
    lab.steer("user", "revoke", namespace)
    eventually(lambda: "sleep 777" not in lab.in_pod(namespace, pod.name, "ps"), "the shell has ended")


def test_the_past_has_the_log_of_a_deleted_deployment(lab: Lab, namespace: str, page: Page) -> None:
    link(page, "Logs").click()
    page.get_by_role("log").get_by_text("started").wait_for()
    then = rfc3339_micro(SystemClock().now())
    lab.client.delete("deployments", "web", namespace)
    page.get_by_role("log").get_by_text("no newline").wait_for()
    eventually(lambda: not lab.pods(namespace), "the pod is gone")
    go(page, f"object/apps/v1/deployments/{namespace}/web?tab=log&at={then}")
    page.get_by_text("Logs up to the selected time.").wait_for()
    page.get_by_role("log").get_by_text("started").wait_for()


def test_a_drain_moves_the_pods_to_another_node(lab: Lab, namespace: str) -> None:
    lab.apply(deployment("web", 1, "exec sleep 1000"), namespace=namespace)
    (old,) = lab.wait_count(namespace, "app=web", 1)
    node = old.spec.node_name
    with steer_ui(lab.config) as url, new_page() as page:
        page.goto(url)
        link(page, "Nodes").click()
        link(page, node).click()
        button(page, "Drain").click()
        dialog = page.get_by_role("dialog")
        for option in ("--force", "--delete-emptydir-data"):
            dialog.get_by_label(option).check()
        try:
            dialog.locator("li", has_text=f"web in {namespace}").get_by_text("replaced").wait_for()
            button(dialog, "Drain").click()
            dialog.get_by_text("Done.").wait_for()
            (new,) = lab.wait_count(namespace, "app=web", 1)
            assert new.spec.node_name != node
        finally:
            lab.steer("uncordon", node)


def test_an_image_is_pulled(lab: Lab, namespace: str, page: Page) -> None:
    link(page, "Images").click()
    button(page, "Pull image").click()
    dialog = page.get_by_role("dialog")
    with MockRegistry() as source:
        image = source.add("1", noisy_image("pulled"))
        dialog.get_by_label("Image").fill(image)
        button(dialog, "Pull image").click()
        button(dialog, "Close").click()
    page.get_by_role("cell", name=image).first.wait_for()
    assert image.rpartition(":")[0] in lab.steer("-n", namespace, "image", "list")
