"""A team repairs its application in the dashboard, and the other team's dashboard cannot touch that application."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import pytest

from tests.e2e.raised import BUSYBOX, Lab, deployment, eventually
from tests.e2e.teams.team import Team
from tests.support.browser import new_page, steer_ui
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

REVISION = "deployment.kubernetes.io/revision"
SCRIPT = 'echo "mode is $MODE <b>"; [ $MODE = good ] || exit 1; echo serving; exec sleep 1000'


@pytest.fixture
def page() -> Iterator[Any]:
    with new_page() as tab:
        yield tab


def test_a_broken_deployment_is_fixed_using_only_the_dashboard(lab: Lab, owner: Team, page: Any) -> None:
    def click(role: str, name: str, within: Any = page) -> None:
        within.get_by_role(role, name=name, exact=True).click()

    def confirm(verb: str, forecast: str) -> None:
        dialog.get_by_role("region", name="Forecast").get_by_text(forecast).first.wait_for()
        click("button", verb, dialog)
        dialog.get_by_text("Done.").wait_for()

    broken = deployment("shop", 1, SCRIPT)
    broken["spec"]["template"]["spec"]["containers"][0]["env"] = [{"name": "MODE", "value": "typo"}]
    owner.apply(broken)
    dialog, log = page.get_by_role("dialog"), page.get_by_role("log")
    with steer_ui(owner.kubeconfig) as url:
        page.goto(url)
        page.get_by_role("region", name="Problems").locator("summary", has_text="shop").first.click()
        click("link", "Open Deployment")
        page.get_by_text("MODE=typo").wait_for()
        click("link", "Logs")
        log.get_by_text("mode is typo <b>").first.wait_for()

        click("link", "YAML")
        click("button", "Edit")
        editor = page.get_by_role("textbox", name="YAML")
        editor.fill(editor.input_value().replace("value: typo", "value: good"))
        click("button", "Review changes")
        confirm("Save", forecast='"typo" → "good"')
        click("button", "Close", dialog)
        click("link", "Overview", page.get_by_role("main"))
        page.get_by_role("heading", name="shop").get_by_role("img", name="healthy").wait_for()
        lab.wait_count(owner.namespace, "app=shop", 1)

        click("button", "Scale")
        dialog.get_by_label("Replicas").fill("2")
        confirm("Scale", forecast="spec.replicas: 1 → 2")
        click("button", "Close", dialog)
        click("link", "Logs")
        page.get_by_label("Search logs").fill("SERV")
        log.get_by_text("serving").nth(1).wait_for()  # of both pods
        assert "mode is" not in log.inner_text()
        with page.expect_download() as download:
            click("button", "Download")
        assert len(set(re.findall(r"\[(shop-\S+)\] mode is good", download.value.path().read_text()))) == 2
        chosen = lab.pods(owner.namespace, "app=shop")[0].name
        page.get_by_role("combobox", name="Pod").select_option(chosen)
        log.locator(".source").first.wait_for(state="detached")  # lines of one pod need no prefix

        click("link", "Terminal")
        page.get_by_text("Connected to").wait_for()
        page.keyboard.type("echo $MODE-$((6*7))\n")
        page.get_by_text("good-42").first.wait_for()

        click("link", "History")
        page.locator(".history > li", has_text="spec.replicas").get_by_role("button", name="Undo").click()
        click("button", "Undo change", dialog)
        dialog.get_by_text("The change was undone.").wait_for()
        assert lab.client.get("deployments", "shop", owner.namespace)["spec"]["replicas"] == 1


class Caller:
    """Sends the requests that the dashboard's page sends."""

    def __init__(self, url: str) -> None:
        self._base, self._key = url.split("/ui/#code=")
        self._key = self.send("/ui/session", {})["key"]

    def send(self, path: str, body: Any = None) -> Any:
        data = None if body is None else json.dumps(body).encode()
        request = Request(self._base + path, data, {"Authorization": f"Bearer {self._key}"})
        try:
            with urlopen(request, timeout=PATIENCE_S) as response:
                return json.load(response)
        except HTTPError as error:
            with error:
                return json.load(error)


def test_only_the_owner_acts_through_the_dashboard(lab: Lab, owner: Team, other: Team) -> None:
    def stored() -> Any:
        return lab.client.get("deployments", "web", owner.namespace)

    manifest = deployment("web", 0, f"echo {owner.marker}")
    owner.apply(manifest)
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "namespace": owner.namespace, "name": "web"}
    target["uid"] = stored()["metadata"]["uid"]
    node = lab.client.get("nodes", lab.nodes[0])["metadata"]
    on_node = {"apiVersion": "v1", "kind": "Node", "namespace": "", "name": node["name"], "uid": node["uid"]}
    text = json.dumps(deployment("web", 0, "true"))
    with steer_ui(owner.kubeconfig) as owner_url, steer_ui(other.kubeconfig) as other_url:
        owners, others = Caller(owner_url), Caller(other_url)
        restarted = owners.send("/ui/local/perform", target | {"action": "restart"})
        eventually(lambda: stored()["metadata"]["annotations"].get(REVISION) == "2", "the restart is a revision")
        before = stored()["spec"]
        for action in (
            {"action": "scale", "replicas": 1},
            {"action": "restart"},
            {"action": "rollback"},
            {"action": "delete"},
            {"action": "apply", "text": text},
            {"action": "edit", "original": text, "text": text.replace(BUSYBOX, "other")},
            {"action": "drain", **on_node},
        ):
            assert "Forbidden" in others.send("/ui/local/perform", target | action)["error"], action
        forecast = others.send("/ui/local/forecast", target | {"action": "delete"})
        assert ("Forbidden" in forecast["error"], owner.marker in str(forecast)) == (True, False)
        assert others.send("/ui/local/undo", {"revision": restarted["revision"], "dryRun": False})["code"] in (403, 404)
        terminal = f"/api/v1/namespaces/{owner.namespace}/pods/any/exec?command=sh&stdout=true"
        assert (others.send(terminal)["code"], owners.send(terminal)["code"]) == (403, 404)
        assert "Forbidden" in others.send("/ui/local/list", {"what": "user"})["message"]
        graph = f"/apis/metrics.k8s.io/v1beta1/namespaces/{owner.namespace}/pods/uid:{target['uid']}"
        assert (others.send(graph)["code"], owners.send(graph)["series"]) == (403, {})
        traffic = f"/ui/api/traffic?namespace={owner.namespace}&name=absent"
        assert (others.send(traffic)["code"], owners.send(traffic)["code"]) == (403, 404)
        claims = f"/apis/metrics.k8s.io/v1beta1/namespaces/{owner.namespace}/persistentvolumeclaims"
        assert (others.send(claims)["code"], owners.send(claims)["items"]) == (403, [])
        assert owners.send("/ui/api/members")["code"] == 403
        assert stored()["spec"] == before

        assert not owners.send("/ui/local/perform", target | {"action": "rollback"})["error"]
        assert "restartedAt" in str(before)
        assert "restartedAt" not in str(stored()["spec"])
        assert not owners.send("/ui/local/perform", target | {"action": "apply", "text": text})["error"]
        assert owner.marker not in str(stored()["spec"])
