"""What is confirmed is what happens.

For every action, a colleague changes the cluster between the forecast and the confirmation. The click must then either
change nothing, or have exactly the effects that the dialog lists. After a refusal, the same holds for the new forecast.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from dataclasses import dataclass

import pytest
from playwright.sync_api import Locator, Page

from tests.integration.dashboard.judge import happened, promised, state_of
from tests.integration.dashboard.shop import CONFIGURE, DEPLOY, SETTINGS, WEB, Shop, button, go
from tests.support.patience import wait_until

pytestmark = pytest.mark.release

CHANGED = "Nothing was done"
NODE = "object/core/v1/nodes/-/node-1"
COMPOSE = "compose -f {folder}/compose.yaml -p blog"
UP = f"{COMPOSE} up --detach"
ON_NODE_1 = ["cordon node-2", DEPLOY, "rollout status deployment/web", "uncordon node-2"]
SERVICE = {"image": "app:1", "restart": "always", "stop_grace_period": "1s"}


def click(name: str, label: str = "", text: str = "") -> Callable[[Page], None]:
    def open_dialog(page: Page) -> None:
        button(page, name).click()
        if label:
            page.get_by_role("dialog").get_by_label(label).fill(text)

    return open_dialog


def edit(page: Page) -> None:
    button(page, "Edit").click()
    editor = page.get_by_role("textbox", name="YAML")
    editor.fill(editor.input_value().replace('a: "1"', 'a: "2"'))
    button(page, "Review changes").click()


def apply(page: Page) -> None:
    document = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"a": "2"}}
    page.get_by_role("textbox", name="YAML").fill(json.dumps(document))
    button(page, "Review changes").click()


def set_key(key: str) -> str:
    return f"patch configmap settings -p '{json.dumps({'data': {key: '9'}})}'"


@dataclass
class Case:
    before: list[str]
    address: str
    open_dialog: Callable[[Page], None]
    meanwhile: list[str]


CASES = {
    "roll back after an undo": Case(
        [DEPLOY, "set image deployment/web *=broken"], WEB, click("Roll back"), ["rollout undo deployment/web"]
    ),
    "roll back after a release": Case(
        [DEPLOY, "set image deployment/web *=broken"], WEB, click("Roll back"), ["set image deployment/web *=fixed"]
    ),
    "scale": Case([DEPLOY], WEB, click("Scale", "Replicas", "3"), ["scale deployment/web --replicas=6"]),
    "restart": Case([DEPLOY], WEB, click("Restart"), ["scale deployment/web --replicas=4"]),
    "delete": Case([DEPLOY], WEB, click("Delete"), ["scale deployment/web --replicas=4"]),
    "delete a namespace": Case([DEPLOY], "object/core/v1/namespaces/-/shop", click("Delete"), [CONFIGURE]),
    "cordon": Case([], NODE, click("Cordon"), ["cordon node-1"]),
    "uncordon": Case(["cordon node-1"], NODE, click("Uncordon"), ["uncordon node-1"]),
    "drain": Case(
        ON_NODE_1,
        NODE,
        click("Drain"),
        ["cordon node-2", "create deployment db --image=db", "rollout status deployment/db", "uncordon node-2"],
    ),
    "run now": Case(
        ["create cronjob report --image=good --schedule='0 0 1 1 *'"],
        "object/batch/v1/cronjobs/shop/report",
        click("Run now"),
        ["""patch cronjob report -p '{"spec": {"jobTemplate": {"spec": {"parallelism": 3, "completions": 3}}}}'"""],
    ),
    "edit": Case([CONFIGURE], f"{SETTINGS}?tab=yaml", edit, [set_key("a")]),
    "edit another key": Case([CONFIGURE], f"{SETTINGS}?tab=yaml", edit, [set_key("b")]),
    "apply": Case([CONFIGURE], "apply?namespace=shop", apply, [set_key("a")]),
    "apply a new object": Case([], "apply?namespace=shop", apply, [CONFIGURE]),
    "fix": Case(
        [DEPLOY, "expose deployment/web --port=80 --selector=app=wbe"],
        "object/core/v1/services/shop/web",
        click("Fix"),
        ["set selector service/web app=other"],
    ),
    "compose stop": Case([UP], "compose", click("Stop project blog"), ["scale deployment/db --replicas=3"]),
    "compose start": Case([UP, f"{COMPOSE} stop"], "compose", click("Start project blog"), [f"{COMPOSE} start db"]),
    "compose restart": Case([UP], "compose", click("Restart project blog"), [f"{COMPOSE} stop db"]),
    "compose remove": Case(
        [f"{UP} web db"], "compose", click("Remove project blog", "Type blog", "blog"), [f"{UP} cache"]
    ),
}


def wait_for_dialog(page: Page) -> Locator:
    """Return the dialog once it shows a forecast or a result."""
    dialog = page.get_by_role("dialog")
    ready = dialog.locator("[aria-label=Forecast] :is(.effects, .problem)").or_(button(dialog, "Close"))
    ready.first.wait_for(state="attached")
    return dialog


def confirm(page: Page) -> bool:
    """Click the dialog's last button, and return whether it then reports success."""
    dialog = page.get_by_role("dialog")
    with page.expect_response("**/local/perform"):
        dialog.locator("footer button").last.click()
    dialog.locator("[aria-busy=true]").wait_for(state="detached")
    return "Done." in wait_for_dialog(page).inner_text()


def confirm_and_judge(shop: Shop, page: Page) -> bool:
    """Confirm, and compare the cluster with the forecast. Return whether the action was performed."""
    promise = promised(wait_for_dialog(page))
    before = state_of(shop)
    is_done = confirm(page)
    expected = promise if is_done else {}
    wait_until(
        lambda: happened(before, state_of(shop)) == expected,
        lambda: f"promised {dict(expected)}, but got {dict(happened(before, state_of(shop)))}",
    )
    return is_done


def prepare(shop: Shop, page: Page, case: Case) -> None:
    shop.write("compose.yaml", {"services": {"web": SERVICE | {"scale": 2}, "db": SERVICE, "cache": SERVICE}})
    shop.steer(*case.before)
    shop.settle()
    go(page, case.address)
    case.open_dialog(page)
    page.get_by_role("dialog").locator("footer button:last-child:enabled").wait_for()


@pytest.mark.parametrize("name", CASES)
def test_an_action_does_what_its_dialog_showed_or_nothing(shop: Shop, page: Page, name: str) -> None:
    prepare(shop, page, CASES[name])
    shop.steer(*CASES[name].meanwhile)
    shop.settle()
    if confirm_and_judge(shop, page):
        return
    dialog = page.get_by_role("dialog")
    assert CHANGED in dialog.inner_text()
    if dialog.locator("footer button").last.is_enabled():
        assert confirm_and_judge(shop, page), dialog.inner_text()


@pytest.mark.parametrize(
    "name", ["roll back after an undo", "scale", "restart", "delete", "drain", "fix", "compose restart"]
)
def test_a_change_of_status_does_not_stop_an_action(shop: Shop, page: Page, name: str) -> None:
    prepare(shop, page, CASES[name])
    for pod in shop.pods():
        shop.cluster.crash_pod(pod["metadata"]["name"], "shop")
    assert confirm(page), page.get_by_role("dialog").inner_text()


def test_a_deletion_is_shown_again_after_a_colleagues_annotation(shop: Shop, page: Page) -> None:
    prepare(shop, page, Case([CONFIGURE], SETTINGS, click("Delete"), []))
    shop.steer("annotate configmap settings needed-by=billing")
    assert not confirm_and_judge(shop, page)


def test_an_undo_is_shown_again_if_it_would_revert_more_than_it_showed(shop: Shop, page: Page) -> None:
    shop.steer(DEPLOY, "create deployment db --image=db --replicas=2", "scale deployment web db --replicas=3")
    shop.steer("scale deployment/db --replicas=2")
    go(page, f"{WEB}?tab=history")
    button(page.locator(".history > li", has_text="spec.replicas").first, "Undo").click()
    dialog = page.get_by_role("dialog")
    dialog.locator("li", has_text="Deployment db").get_by_text("keep").wait_for()
    shop.steer("scale deployment/db --replicas=3")
    button(dialog, "Undo change").click()
    dialog.get_by_text(CHANGED).wait_for()
    assert [shop.get("deployments", name)["spec"]["replicas"] for name in ("web", "db")] == [3, 3]
