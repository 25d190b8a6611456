"""The dashboard in a browser, with real applications: fixes, graphs, everyday actions and accessibility."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import Page

from steersman.document import Document
from tests.e2e.raised import BUSYBOX, ROOT, Lab, deployment, eventually, pod, service
from tests.support.browser import AXE, CUT_TEXTS, SERIOUS_VIOLATIONS, new_page, steer_ui

pytestmark = pytest.mark.release

SERVE = "mkdir -p /www; echo hello >/www/index.html; exec httpd -f -p 8080 -h /www"


@pytest.fixture
def page(lab: Lab, namespace: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Page]:
    (tmp_path / "password").write_text("a long enough password")
    monkeypatch.setenv("RESTIC_REPOSITORY", str(tmp_path / "backups"))
    monkeypatch.setenv("RESTIC_PASSWORD_FILE", str(tmp_path / "password"))
    with steer_ui(lab.config) as url, new_page() as tab:
        tab.goto(url)
        tab.get_by_label("Namespace").select_option(namespace)
        tab.wait_for_url(re.compile(namespace))
        tab.evaluate(AXE.read_text())
        yield tab


def application(name: str, script: str = SERVE, **container: Any) -> Document:
    document = deployment(name, 1, script)
    document["spec"]["template"]["spec"]["containers"][0] |= container
    return document


def go(page: Page, *links: str) -> None:
    for link in links:
        page.get_by_role("link", name=re.compile(f"{link}$")).first.click()


def act(page: Page, button: str, fields: dict[str, str] | None = None) -> None:
    """Click an action's button, fill in its dialog, and confirm it."""
    dialog = page.get_by_role("dialog")
    page.get_by_role("button", name=re.compile(button)).first.click()
    for label, value in (fields or {}).items():
        dialog.get_by_label(label).fill(value)
    confirm = dialog.locator("footer button:last-child:enabled")
    confirm.wait_for()
    assert page.evaluate(SERIOUS_VIOLATIONS) == []
    assert "without a forecast" not in confirm.inner_text(), dialog.inner_text()
    confirm.click()
    dialog.get_by_role("button", name="Close").wait_for()
    assert "Done." in dialog.inner_text(), dialog.inner_text()
    page.keyboard.press("Escape")


def test_a_problem_shows_its_cause_and_opens_to_its_log(lab: Lab, namespace: str, page: Page) -> None:
    lab.apply(application("web", "cat /etc/app.yml"), namespace=namespace)
    row = page.get_by_role("region", name="Problems").locator("details", has_text="Deployment")
    row.locator("summary", has_text="/etc/app.yml").wait_for()
    log = row.locator("pre", has_text="No such file")
    assert not log.is_visible()
    row.locator("summary").click()
    assert log.is_visible()
    assert page.evaluate(SERIOUS_VIOLATIONS) == []


def test_the_log_of_a_deleted_pod_is_found_by_its_workload_and_its_name(lab: Lab, namespace: str, page: Page) -> None:
    lab.apply(application("web", "echo 'FATAL: <b>corrupt'; exit 3"), namespace=namespace)
    page.get_by_role("region", name="Problems").get_by_text("FATAL").first.wait_for()
    (crashed,) = lab.pods(namespace, "app=web")
    lab.client.patch("deployments", "web", {"spec": {"replicas": 0}}, namespace)
    eventually(lambda: not lab.pods(namespace, "app=web"), "the pod is gone")
    for path in (f"apps/v1/deployments/{namespace}/web?tab=log", f"core/v1/pods/{namespace}/{crashed.name}"):
        page.evaluate("(hash) => { location.hash = hash }", f"#/object/{path}")
        page.get_by_role("heading", name=crashed.name if "/pods/" in path else "web").wait_for()
        page.get_by_role("log").get_by_text("FATAL: <b>corrupt").wait_for()
        page.get_by_text("This pod was deleted.").wait_for()
        assert page.evaluate(SERIOUS_VIOLATIONS) == []


def test_three_broken_applications_are_repaired_with_the_fix_button_alone(lab: Lab, namespace: str, page: Page) -> None:
    misrouted = service("web")
    misrouted["spec"]["ports"][0]["targetPort"] = 3000
    misspelled = {"configMapKeyRef": {"name": "settings", "key": "databse"}}
    lab.apply(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"database": "db"}},
        application("web", ports=[{"containerPort": 8080}]),
        misrouted,
        application("cart", readinessProbe={"httpGet": {"port": 80}, "periodSeconds": 1}),
        service("cart"),
        application("orders", env=[{"name": "DATABASE", "valueFrom": misspelled}]),
        service("orders"),
        pod("client"),
        namespace=namespace,
    )
    page.get_by_role("heading", name="3 problems").wait_for()
    for name in ("web", "cart", "orders"):
        row = page.get_by_role("region", name="Problems").locator("summary", has_text=name)
        row.filter(has_text="Fix available").click()
        act(page, "^Fix$")
        row.wait_for(state="detached")
    page.get_by_role("heading", name="No problems").wait_for()
    addresses = [document["spec"]["clusterIP"] for document in lab.client.list("services", namespace)]
    script = "; ".join(f"wget -qO- {address} || true" for address in addresses)
    eventually(lambda: lab.in_pod(namespace, "client", script).split() == ["hello"] * 3, "all three answer")


def test_graphs_keep_the_usage_and_restarts_of_replaced_pods(lab: Lab, namespace: str, page: Page) -> None:
    resources = {"requests": {"memory": "16Mi"}, "limits": {"memory": "64Mi"}}
    lab.apply(application("web", "until [ -e /stop ]; do sleep 1; done", resources=resources), namespace=namespace)
    (first,) = lab.wait_count(namespace, "app=web", 1)
    lab.in_pod(namespace, first.name, "touch /stop")
    go(page, "Workloads", "web")
    page.get_by_text("1 restart", exact=True).wait_for()
    page.locator("path.highest").first.wait_for(state="attached")
    lab.steer("-n", namespace, "scale", "deployment/web", "--replicas=0")
    lab.steer("-n", namespace, "set", "env", "deployment/web", "A=1")
    eventually(lambda: not lab.pods(namespace), "the pod is gone")
    page.reload()
    for text in ("1 restart", "1 rollout", "request 16 Mi", "limit 64 Mi", "no limit"):
        page.get_by_text(text, exact=True).wait_for()
    assert re.match(r"[\d.]+ [KM]i", page.get_by_role("slider", name="Memory").get_attribute("aria-valuetext") or "")


def test_an_autoscalers_graphs_show_a_scale_up_without_prometheus(lab: Lab, namespace: str, page: Page) -> None:
    lab.apply(application("web", resources={"requests": {"cpu": "10m"}}), namespace=namespace)
    lab.steer("-n", namespace, "autoscale", "deployment/web", "--max=2", "--cpu=500%", "--memory=1Ki")
    go(page, "Workloads", "web")
    page.get_by_role("region", name="Related objects").locator("li", has_text="Autoscaler").get_by_role("link").click()
    page.locator("figcaption", has_text=re.compile(r"Replicas 2\b")).wait_for()
    page.reload()
    page.locator("figcaption", has_text=re.compile(r"CPU [\d.]+% \d+% of target")).wait_for()
    page.locator("figure", has_text=re.compile(r"Memory [\d.]+ [KM]i")).get_by_text("target 1 Ki").wait_for()
    replicas = page.get_by_role("slider", name="Replicas")
    replicas.press("Home")
    while not (shown := replicas.get_attribute("aria-valuetext") or "")[0].isdigit():
        replicas.press("ArrowRight")
    assert shown.startswith("1,")
    assert page.get_by_role("link", name="Grafana").count() == 0


def test_a_release_is_rolled_back_uninstalled_and_brought_back(lab: Lab, namespace: str, page: Page) -> None:
    def values() -> str:
        return lab.steer("-n", namespace, "package", "get", "values", "hello")

    for verb in ("install", "upgrade"):
        lab.steer("-n", namespace, "package", verb, "hello", str(ROOT / "examples/chart"), f"--set=note={verb}")
    go(page, "Helm releases")
    act(page, "Roll back")
    assert "install" in values()
    act(page, "Uninstall", {"Type hello": "hello"})
    assert not lab.client.list("deployments", namespace).items
    page.get_by_role("cell", name="uninstalled").wait_for()
    act(page, "Roll back")
    assert "install" in values()
    assert lab.client.list("deployments", namespace).items


def test_a_compose_project_is_managed_without_its_file(lab: Lab, namespace: str, page: Page, tmp_path: Path) -> None:
    job = {"image": BUSYBOX, "command": "sleep 1000", "stop_grace_period": "1s"}
    file = tmp_path / "compose.yaml"
    file.write_text(json.dumps({"services": {"job": job, "web": job | {"restart": "always", "scale": 2}}}))
    lab.steer("-n", namespace, "compose", "-f", str(file), "-p", "blog", "up", "--detach")
    go(page, "Compose projects")
    act(page, "Stop")
    assert not lab.ready_pods(namespace)
    act(page, "Start")

    def start_times() -> dict[str, str]:
        names = [running.name for running in lab.wait_count(namespace, "", 3)]
        return {name: lab.in_pod(namespace, name, "cut -d ' ' -f 22 /proc/1/stat") for name in names}

    before = start_times()
    act(page, "Restart")
    after = eventually(start_times, "the containers run again")
    assert after.keys() == before.keys()
    assert after.items().isdisjoint(before.items())
    act(page, "Remove", {"Type blog": "blog"})
    page.get_by_text("No Compose projects found").wait_for()


def test_a_claim_comes_back_from_the_trash_and_from_a_backup(lab: Lab, namespace: str, page: Page) -> None:
    def in_volume(script: str) -> str:
        user = pod("user", volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}])
        user["spec"]["containers"][0]["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
        lab.apply(user, namespace=namespace)
        lab.wait_ready(namespace, "user")
        return lab.in_pod(namespace, "user", script).strip()

    def delete_claim() -> None:
        go(page, "Deleted volumes")
        lab.steer("-n", namespace, "delete", "pod/user", "pvc/data")
        eventually(lambda: re.search(rf"Trashed +{namespace}/", lab.steer("volume", "list")), "it is in the trash")

    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": spec}
    lab.apply(claim, namespace=namespace)
    in_volume("echo old >/data/file")
    go(page, "Backups")
    act(page, "Back up now")
    act(page, "Verify")
    in_volume("echo new >/data/file")
    delete_claim()
    act(page, "Restore volume")
    assert in_volume("cat /data/file") == "new"
    delete_claim()
    act(page, "Erase", {"Type data": "data"})
    go(page, "Backups")
    act(page, "Restore from", {"Claim": "data"})
    assert in_volume("cat /data/file") == "old"


def test_an_image_is_tagged_and_removed(lab: Lab, namespace: str, page: Page, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text("FROM scratch\nCOPY Dockerfile /\n")
    lab.steer("-n", namespace, "image", "build", "-t", "first:v1", str(tmp_path))
    assert lab.run("--as", "nobody", "-n", namespace, "image", "remove", "first:v1").returncode == 1
    go(page, "Images")
    act(page, "Tag.*first:v1", {"New name": "second:v1"})
    page.get_by_label("Namespace").select_option("")
    act(page, f"Remove.*{namespace}.*first:v1")
    assert re.findall("first|second", lab.steer("-n", namespace, "image", "list")) == ["second"]


@pytest.mark.parametrize(("width", "scheme"), [(1280, "light"), (1280, "dark"), (360, "light")])
def test_every_view_is_accessible(lab: Lab, namespace: str, page: Page, width: int, scheme: Any) -> None:
    lab.apply(application("web"), service("web"), application("broken", "exit 1"), namespace=namespace)
    lab.steer("-n", namespace, "autoscale", "deployment/web", "--max=1", "--memory=1Gi")
    lab.wait_count(namespace, "app=web", 1)
    page.set_viewport_size({"width": width, "height": 720})
    page.emulate_media(color_scheme=scheme)
    views = page.locator(".menu a").evaluate_all("links => links.map(link => link.hash.slice(2))")
    workloads = f"object/apps/v1/deployments/{namespace}"
    views += ["apply", "search/web", f"object/core/v1/services/{namespace}/web", "object/core/v1/nodes/-/node-1"]
    views += ["monitoring", f"object/autoscaling/v2/horizontalpodautoscalers/{namespace}/web"]
    views += [f"{workloads}/broken", *(f"{workloads}/web?tab={tab}" for tab in ("log", "history", "yaml", "terminal"))]
    faults = []
    for view in views:
        page.evaluate("view => { location.hash = `#/${view}`; return new Promise(requestAnimationFrame) }", view)
        page.get_by_text(re.compile("(Loading|Checking|Connecting)…")).first.wait_for(state="detached")
        faults += [f"{view}: {violation}" for violation in page.evaluate(SERIOUS_VIOLATIONS)]
        faults += [f"{view} cuts off {text!r}" for text in page.evaluate(CUT_TEXTS)]
        if page.locator("html, .scroll").evaluate_all("all => all.some(box => box.scrollWidth > box.clientWidth)"):
            faults.append(f"{view} is wider than the window")
    assert not faults, "\n".join(faults)
    page.get_by_text("Connected to").wait_for()
    page.keyboard.press("Shift+Tab")
    assert page.locator("button:focus").inner_text() == "Disconnect"  # the terminal does not trap the keyboard


def test_a_problem_stays_in_the_history_after_its_object_is_deleted(lab: Lab, namespace: str, page: Page) -> None:
    lab.apply(application("web", "exit 1"), namespace=namespace)
    eventually(lambda: lab.client.problem_records(namespace).records, "the problem is recorded")
    lab.client.delete("deployments", "web", namespace)
    go(page, "Problem history")
    row = page.get_by_role("region", name="Recorded problems").locator("details", has_text="CrashLooping")
    row.locator("summary").click()
    assert "admin created Deployment web" in row.inner_text()
    assert page.evaluate(SERIOUS_VIOLATIONS) == []
