"""The dashboard's members, usage and traffic in a browser. What was not measured shows as unknown."""

from __future__ import annotations

import asyncio
import base64
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from playwright.async_api import Locator, Page

from steersman.clock import SystemClock, rfc3339
from steersman_common import prometheusconnection
from tests.integration.rest.dashboard import GO, Open
from tests.integration.served import InProcessCluster, Rest

pytestmark = pytest.mark.release

INGRESS_PAGE = "object/networking.k8s.io/v1/ingresses/default/shop"
TRAFFIC = "/ui/api/traffic?namespace=default&name=shop"


@pytest.fixture
async def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[InProcessCluster]:
    # The tests' nodes have no agents, and must stay Ready however long a page takes to load.
    async with InProcessCluster(tmp_path, getattr(request, "param", 1), node_lease_s=3600) as members:
        yield members


@pytest.fixture
async def rest(cluster: InProcessCluster) -> Rest:
    return cluster.rest()


@pytest.fixture
async def prometheus(rest: Rest) -> AsyncIterator[None]:
    """Connect a Prometheus that has 2.5 requests a second at the end of every range."""

    async def query_range(request: web.Request) -> web.Response:
        series = {"metric": {}, "values": [[float(request.query["end"]), "2.5"]]}
        return web.json_response({"status": "success", "data": {"resultType": "matrix", "result": [series]}})

    application = web.Application()
    application.router.add_get("/api/v1/query_range", query_range)
    async with TestServer(application) as server:
        url = base64.b64encode(str(server.make_url("")).encode()).decode()
        secret = {"metadata": {"name": prometheusconnection.NAME}, "data": {prometheusconnection.KEY: url}}
        await rest.made(f"/api/v1/namespaces/{prometheusconnection.NAMESPACE}/secrets", secret)
        yield


async def make_alice_owner(rest: Rest, namespace: str) -> None:
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "admin"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}
    bindings = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings"
    await rest.made(bindings, {"metadata": {"name": "alice"}, "roleRef": role, "subjects": [subject]})


async def create_ingress(rest: Rest) -> None:
    spec = {"defaultBackend": {"service": {"name": "shop", "port": {"number": 80}}}}
    ingresses = "/apis/networking.k8s.io/v1/namespaces/default/ingresses"
    await rest.made(ingresses, {"metadata": {"name": "shop"}, "spec": spec})


async def report_metrics(page: Page, plural: str, *items: dict[str, Any]) -> None:
    """Answer the page's requests for metrics, because these clusters have no agents."""
    measured = [{"timestamp": rfc3339(SystemClock().now()), **item} for item in items]
    await page.get_by_role("link", name="All kinds").wait_for()
    await page.route(f"**/metrics.k8s.io/v1beta1/{plural}", lambda route: route.fulfill(json={"items": measured}))
    await page.reload()


async def present_time(rest: Rest) -> str:
    """Return a time that the slider can show, and at which all earlier writes were done."""
    await rest.made("/api/v1/namespaces/default/configmaps", {"metadata": {"generateName": "moment-"}})
    return f"{(await rest.get('/ui/api/moment')).json['time'][:23]}9Z"


def cell(page: Page, name: str, column: str) -> Locator:
    return page.get_by_role("row").filter(has_text=name).locator(f"[data-label='{column}']")


@pytest.mark.parametrize("cluster", [3], indirect=True)
async def test_overview_shows_the_leader_and_an_unreachable_member(
    cluster: InProcessCluster, rest: Rest, opened: Open
) -> None:
    answers = [(await cluster.rest(number).get("/ui/api/members")).json for number in range(3)]
    (leader,) = {answer["leader"] for answer in answers}
    follower = next(member for member in cluster.members[1:] if member.config.name != leader)
    async with opened() as page:
        members = page.get_by_role("region", name="Control plane")
        await members.get_by_text("3 of 3 voters are healthy").wait_for()
        assert leader in await members.get_by_role("listitem").filter(has_text="Leader").inner_text()

        await follower.stop()
        cluster.members.remove(follower)
        await members.get_by_text("2 of 3 voters are healthy").wait_for()
        stopped = members.get_by_role("listitem").filter(has_text=follower.config.name)
        assert "Unreachable" in await stopped.inner_text()
        assert await stopped.get_by_role("img", name="healthy").count() == 0

        await cluster.members.pop().stop()
        await members.get_by_text("The state of the members is unknown").wait_for()
        assert await members.get_by_role("img", name="healthy").count() == 0


async def test_members_are_unknown_in_the_past(rest: Rest, opened: Open) -> None:
    async with opened() as page:
        members = page.get_by_role("region", name="Control plane")
        await members.get_by_text("Leader").wait_for()
        await page.evaluate(GO, f"?at={await present_time(rest)}")
        await members.get_by_text("The state of the members is unknown").wait_for()
        assert await members.get_by_text("Leader").count() == 0


async def test_an_owner_gets_nothing_of_the_members(cluster: InProcessCluster, rest: Rest, opened: Open) -> None:
    await make_alice_owner(rest, "default")
    assert (await cluster.rest(user="alice").get("/ui/api/members")).status == 403
    async with opened("alice") as page:
        await page.get_by_role("heading", name="in default").wait_for()
        assert await page.get_by_role("region", name="Control plane").count() == 0


async def test_nodes_show_their_usage_and_a_silent_one_is_unknown(rest: Rest, opened: Open) -> None:
    for name, ready in (("busy", "True"), ("new", "True"), ("silent", "Unknown")):
        status = {"allocatable": {"cpu": "2", "memory": "4Gi"}, "conditions": [{"type": "Ready", "status": ready}]}
        await rest.made("/api/v1/nodes", {"metadata": {"name": name}, "status": status})
    usage = {"cpu": "500m", "memory": "3Gi"}
    async with opened() as page:
        await report_metrics(
            page, "nodes", *({"metadata": {"name": name}, "usage": usage} for name in ("busy", "silent"))
        )
        await page.evaluate(GO, "nodes")
        await cell(page, "busy", "CPU used").get_by_text("25%").wait_for()
        await cell(page, "busy", "Memory used").get_by_text("75%").wait_for()
        for name in ("new", "silent"):
            assert await cell(page, name, "CPU used").inner_text() == "unknown"
        await page.set_viewport_size({"width": 390, "height": 844})
        await page.evaluate(GO, "overview")
        nodes = page.get_by_role("region", name="Nodes")
        await nodes.get_by_text("Memory", exact=True).wait_for()
        assert await nodes.locator("article", has_text="silent").get_by_text("unknown").count() == 2


async def test_claims_show_how_full_they_are_only_while_measured(rest: Rest, opened: Open) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "11Gi"}}}
    for name in ("mounted", "idle"):
        await rest.made("/api/v1/namespaces/default/persistentvolumeclaims", {"metadata": {"name": name}, "spec": spec})
    sizes = {"usedBytes": 3 << 30, "availableBytes": 7 << 30, "capacityBytes": 11 << 30, "enforced": True}
    async with opened() as page:
        metadata = {"namespace": "default", "name": "mounted"}
        await report_metrics(page, "persistentvolumeclaims", {"metadata": metadata, **sizes})
        await page.evaluate(GO, "storage")
        await cell(page, "mounted", "Used").get_by_text("30%").wait_for()
        assert await cell(page, "idle", "Used").inner_text() == "unknown"
        await page.evaluate(GO, f"storage?at={await present_time(rest)}")
        await cell(page, "mounted", "Used").get_by_text("unknown").wait_for()


async def test_traffic_is_unknown_without_prometheus(rest: Rest, opened: Open) -> None:
    await create_ingress(rest)
    async with opened() as page:
        await page.evaluate(GO, INGRESS_PAGE)
        traffic = page.get_by_role("region", name="Traffic")
        await traffic.get_by_text("The traffic is unknown: no Prometheus is connected").wait_for()
        assert await traffic.get_by_role("slider").count() == 0


@pytest.mark.usefixtures("prometheus")
async def test_an_owner_sees_the_traffic_of_their_own_ingress_only(
    cluster: InProcessCluster, rest: Rest, opened: Open
) -> None:
    await create_ingress(rest)
    await make_alice_owner(rest, "kube-public")
    alice = cluster.rest(user="alice")
    answers = await asyncio.gather(*map(alice.get, (TRAFFIC, "/ui/api/traffic?name=shop")))
    assert [answer.status for answer in answers] == [403, 403]
    assert (await alice.get("/ui/api/traffic?namespace=kube-public&name=shop")).status == 404

    await make_alice_owner(rest, "default")
    async with opened("alice") as page:
        await page.evaluate(GO, INGRESS_PAGE)
        await page.locator("figcaption", has_text="Requests per second 2.5").wait_for()
