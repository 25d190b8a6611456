"""The dashboard's graphs of an autoscaler, and its links to Grafana, in a browser."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from playwright.async_api import Page

from steersman.types.autoscaling import MetricSpec
from steersman_control.autoscale.horizontal import UNMEASURED
from steersman_control.autoscale.proposals import status_of
from steersman_control.autoscale.replicas import Proposal
from steersman_monitoring import manifests
from steersman_monitoring.grafana import dashboards
from steersman_monitoring.settings import NAMESPACE, Settings
from steersman_monitoring.steps import GRAFANA_URL
from tests.integration.rest.dashboard import GO, Open
from tests.integration.served import InProcessCluster, Rest
from tests.support.browser import AXE, SERIOUS_VIOLATIONS

pytestmark = pytest.mark.release

AUTOSCALERS = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
PAGE = "object/autoscaling/v2/horizontalpodautoscalers/default/web"
SERVICE = f"/api/v1/namespaces/{NAMESPACE}/services/grafana"
QUERY = "histogram_quantile(0.9, sum by (pod, le) (rate(http_request_duration_seconds_bucket[1m])))"
METRICS = yaml.safe_load("""
- {type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 60}}}
- {type: Resource, resource: {name: memory, target: {type: AverageValue, averageValue: 200Mi}}}
- type: ContainerResource
  containerResource: {name: cpu, container: app, target: {type: AverageValue, averageValue: 500m}}
- {type: Pods, pods: {metric: {name: latency}, target: {type: AverageValue, averageValue: 250m}}}
- type: Object
  object:
    describedObject: {apiVersion: networking.k8s.io/v1, kind: Ingress, name: shop}
    metric: {name: steersman_ingress_requests_per_second}
    target: {type: AverageValue, averageValue: 10}
- type: External
  external: {metric: {name: jobs, selector: {matchLabels: {queue: mail}}}, target: {type: Value, value: 50k}}
- type: External
  external: {metric: {name: jobs, selector: {matchLabels: {queue: print}}}, target: {type: Value, value: 30}}
""")
# For each metric: a measurement in thousandths, and the caption that shows it.
MEASURED = (
    (Proposal(3, average=90, utilization=90), "CPU 90% 150% of target"),
    (Proposal(3, average=(100 << 20) * 1000), "Memory 100 Mi 50% of target"),
    (Proposal(3, average=50), "CPU of container app 50m 10% of target"),
    (Proposal(3, average=125), "latency 0.125 50% of target"),
    (Proposal(3, average=0), "steersman_ingress_requests_per_second of Ingress shop 0 0% of target"),
    (Proposal(3, value=12_500_000), "jobs {queue=mail} 12.5K 25% of target"),
    (Proposal(3, value=6000), "jobs {queue=print} 6 20% of target"),
)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[InProcessCluster]:
    """A member whose autoscalers decide only after a change, so that a test can write their status."""
    async with InProcessCluster(tmp_path, 1, autoscaler_sync_s=3600.0) as member:
        yield member


@pytest.fixture
async def rest(cluster: InProcessCluster) -> Rest:
    return cluster.rest()


async def patch(rest: Rest, path: str, changes: dict[str, Any]) -> None:
    answer = await rest.ask("PATCH", path, changes, **{"Content-Type": "application/merge-patch+json"})
    assert answer.status == 200, answer.body


async def create_autoscaler(rest: Rest, metrics: list[Any], annotations: dict[str, str] | None = None) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}
    spec = {"scaleTargetRef": target, "maxReplicas": 8, "metrics": metrics}
    await rest.made(AUTOSCALERS, {"metadata": {"name": "web", "annotations": annotations}, "spec": spec})
    await rest.until(f"{AUTOSCALERS}/web", lambda answer: bool(answer.json.get("status", {}).get("conditions")))


async def report(rest: Rest, replicas: int, *entries: dict[str, Any]) -> None:
    status: dict[str, Any] = {"currentReplicas": replicas, "desiredReplicas": replicas, "currentMetrics": entries}
    status["conditions"] = [{"type": "AbleToScale", "status": "True", "reason": "SucceededGetScale"}]
    await patch(rest, f"{AUTOSCALERS}/web/status", {"status": status})


def measured(index: int, proposal: Proposal | None = None) -> dict[str, Any]:
    return status_of(MetricSpec.from_dict(METRICS[index]), proposal or MEASURED[index][0])


async def values(page: Page, name: str) -> list[str]:
    """Read a graph's values with the keyboard, without repetitions."""
    graph = page.get_by_role("slider", name=name)
    await graph.press("Home")
    shown: list[str] = []
    for _ in range(int(await graph.get_attribute("aria-valuemax") or 0) + 1):
        text = (await graph.get_attribute("aria-valuetext") or "").partition(" · ")[0]
        if text not in shown[-1:]:
            shown.append(text)
        await graph.press("ArrowRight")
    return shown


async def test_each_type_of_metric_is_plotted_with_its_own_value_and_target(rest: Rest, opened: Open) -> None:
    await create_autoscaler(rest, METRICS, {"query.steersman.io/latency": QUERY})
    async with opened() as page:
        await page.evaluate(GO, PAGE)
        await page.locator("figcaption", has_text="latency not measured").wait_for()
        await report(rest, 3, *map(measured, reversed(range(len(METRICS)))))
        for _, caption in MEASURED:
            await page.locator("figcaption", has_text=re.compile(f"^{re.escape(caption)}")).wait_for()
        await page.locator("figure", has_text="Replicas 3").get_by_text("maximum 8").wait_for()
        await page.get_by_role("region", name="Settings").get_by_text(QUERY).wait_for()
        await page.evaluate(AXE.read_text())
        await page.set_viewport_size({"width": 360, "height": 720})
        assert await page.evaluate(SERIOUS_VIOLATIONS) == []
        assert await page.locator(".scroll").evaluate("box => box.scrollWidth <= box.clientWidth")


async def test_graph_has_gaps_and_earlier_targets_but_nothing_of_a_deleted_namesake(rest: Rest, opened: Open) -> None:
    await create_autoscaler(rest, METRICS[:1])
    await report(rest, 7, measured(0, Proposal(7, average=600, utilization=600)))
    await rest.ask("DELETE", f"{AUTOSCALERS}/web")
    await create_autoscaler(rest, METRICS[:1])
    await report(rest, 2, measured(0))
    earlier = (await rest.get("/ui/api/moment")).json["time"]
    await report(rest, 2, UNMEASURED)
    await report(rest, 3, measured(0, Proposal(3, average=30, utilization=30)))
    lower = {
        "type": "Resource",
        "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 30}},
    }
    await patch(rest, f"{AUTOSCALERS}/web", {"spec": {"metrics": [lower]}})
    async with opened() as page:
        await page.evaluate(GO, PAGE)
        await page.get_by_text("target 30%").wait_for()
        await page.locator("figcaption", has_text="CPU not measured").wait_for()  # the target does not exist
        assert await values(page, "CPU") == [
            "not measured",
            "90%, 150% of target",
            "not measured",
            "30%, 50% of target",
            "30%, 100% of target",
            "not measured",
        ]
        assert await page.get_by_role("slider", name="CPU").locator("path.highest").count() == 2
        await page.evaluate(GO, f"{PAGE}?at={earlier[:23]}9Z")
        await page.get_by_text("target 60%").wait_for()


async def install_grafana(rest: Rest) -> None:
    """Create the namespace and Grafana's Service. Without its Deployment, nothing says that Grafana is down."""
    documents = {
        (obj["kind"], obj["metadata"]["name"]): obj
        for obj in manifests.documents(Settings(service_type="LoadBalancer"))
    }
    await rest.made("/api/v1/namespaces", documents["Namespace", NAMESPACE])
    service = documents["Service", "grafana"]
    service["spec"]["loadBalancerClass"] = "example.com/test"
    await rest.made(SERVICE.removesuffix("/grafana"), service)


async def expect_links(page: Page, url: str) -> None:
    await page.locator(f'.menu a[href="{url}/d/steersman-cluster"]', has_text="Grafana").wait_for()


async def test_links_follow_grafanas_best_address(rest: Rest, opened: Open) -> None:
    async with opened() as page:
        await page.get_by_role("link", name="All kinds").wait_for()
        assert await page.get_by_role("link", name="Grafana").count() == 0
        await install_grafana(rest)
        await page.get_by_role("link", name="Alerts").click()
        await page.get_by_text(f"steer port-forward -n {NAMESPACE} service/grafana 3000").wait_for()

        await patch(rest, f"{SERVICE}/status", {"status": {"loadBalancer": {"ingress": [{"ip": "2001:db8::5"}]}}})
        await expect_links(page, "http://[2001:db8::5]:3000")

        path = {
            "path": "/",
            "pathType": "Prefix",
            "backend": {"service": {"name": "grafana", "port": {"name": "http"}}},
        }
        hosts = ["*.example.test", "grafana.example.test"]
        spec = {"tls": [{"hosts": hosts}], "rules": [{"host": host, "http": {"paths": [path]}} for host in hosts]}
        ingresses = f"/apis/networking.k8s.io/v1/namespaces/{NAMESPACE}/ingresses"
        await rest.made(ingresses, {"metadata": {"name": "grafana"}, "spec": spec})
        await expect_links(page, "https://grafana.example.test")

        for announced, url in (
            ("https://example.test/grafana/", "https://example.test/grafana"),
            ("javascript:alert(1)", "https://grafana.example.test"),
        ):
            await patch(
                rest, f"/api/v1/namespaces/{NAMESPACE}", {"metadata": {"annotations": {GRAFANA_URL: announced}}}
            )
            await expect_links(page, url)

        deployment = next(
            obj
            for obj in manifests.documents(Settings())
            if (obj["kind"], obj["metadata"]["name"]) == ("Deployment", "grafana")
        )
        await rest.made(f"/apis/apps/v1/namespaces/{NAMESPACE}/deployments", deployment)
        await page.get_by_text("Grafana is not running").wait_for()
        assert await page.locator("a[target=_blank]").count() == 0


async def test_links_name_a_panel_and_variables_that_grafana_has(rest: Rest, opened: Open) -> None:
    boards = {board.name: dashboards.document(board) for board in dashboards.BOARDS}
    [panel] = [panel["id"] for panel in boards["cluster"]["panels"] if panel["title"] == "Firing alerts"]
    namespace, autoscaler = (variable["name"] for variable in boards["autoscaling"]["templating"]["list"])
    await install_grafana(rest)
    await patch(rest, f"{SERVICE}/status", {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.5"}]}}})
    await create_autoscaler(rest, METRICS[:1])
    async with opened() as page:
        await page.evaluate(GO, PAGE)
        for name, path in (
            ("Alerts", f"{boards['cluster']['uid']}?viewPanel={panel}"),
            ("Open in Grafana", f"{boards['autoscaling']['uid']}?var-{namespace}=default&var-{autoscaler}=web"),
        ):
            assert await page.get_by_role("link", name=name).get_attribute("href") == f"http://192.0.2.5:3000/d/{path}"


async def test_a_team_sees_its_own_graphs_and_neither_others_nor_grafana(
    cluster: InProcessCluster, rest: Rest, opened: Open
) -> None:
    await install_grafana(rest)
    await patch(rest, f"{SERVICE}/status", {"status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.5"}]}}})
    await create_autoscaler(rest, METRICS[:1])
    await report(rest, 2, measured(0))
    versions = "/ui/api/versions?apiVersion=autoscaling/v2&kind=HorizontalPodAutoscaler&namespace=default&name=web"
    assert (await cluster.rest(user="alice").get(versions)).status == 403

    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}
    bindings = "/apis/rbac.authorization.k8s.io/v1/namespaces/default/rolebindings"
    await rest.made(bindings, {"metadata": {"name": "alice"}, "roleRef": role, "subjects": [subject]})
    async with opened("alice") as page:
        await page.get_by_role("heading", name="in default").wait_for()
        await page.evaluate(GO, PAGE)
        await page.locator("figcaption", has_text="CPU 90%").wait_for()
        assert await page.get_by_role("link", name="Grafana").count() == 0
