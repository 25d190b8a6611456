"""The dashboard's lists in a browser: long names, sorting, filters and empty pages."""

from __future__ import annotations

import re
from typing import Any

import pytest
from playwright.async_api import Page, expect

from tests.integration.rest.dashboard import GO, Open
from tests.integration.served import Rest
from tests.support.browser import CUT_TEXTS
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release

LONG_NAME = "kube-prometheus-stack-kube-state-metrics-with-a-suffix"
CONTAINERS = [{"name": "app", "image": "registry.example.test/kube-state-metrics/kube-state-metrics:v2.13.0"}]
PHONE: Any = {"width": 390, "height": 844}
MESSAGE = "0/3 nodes are available: 3 Insufficient memory. <b>No</b> `preemption` victims were found for the pod."


def namespace_of(place: str) -> str:
    return place.rpartition("/")[2]


async def create_deployment(rest: Rest, place: str, name: str, replicas: int = 0) -> None:
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": CONTAINERS}}
    spec = {"replicas": replicas, "selector": {"matchLabels": labels}, "template": template}
    path = f"/apis/apps/v1/namespaces/{namespace_of(place)}/deployments"
    await rest.made(path, {"metadata": {"name": name}, "spec": spec})


async def create_claim(rest: Rest, place: str, name: str, size: str = "1Gi") -> None:
    """Create a claim with a volume of its size."""
    volume = f"{namespace_of(place)}-{name}"
    common = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    source = {"capacity": {"storage": size}, "hostPath": {"path": "/unused"}}
    await rest.made("/api/v1/persistentvolumes", {"metadata": {"name": volume}, "spec": common | source})
    request = {"volumeName": volume, "resources": {"requests": {"storage": size}}}
    await rest.made(f"{place}/persistentvolumeclaims", {"metadata": {"name": name}, "spec": common | request})


async def create_service(rest: Rest, place: str, name: str) -> None:
    await rest.made(f"{place}/services", {"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}})


async def create_event(rest: Rest, place: str, name: str, message: str = MESSAGE) -> None:
    about = {"kind": "Pod", "namespace": namespace_of(place), "name": name}
    event = {"involvedObject": about, "reason": "FailedScheduling", "message": message, "type": "Warning"}
    await rest.made(f"{place}/events", {"metadata": {"name": name}, **event})


async def expect_names(page: Page, *names: str) -> None:
    """Wait until the list has exactly these rows, in this order."""
    patterns = [re.compile(f"/{name}$") for name in names]
    await expect(page.get_by_role("table").locator("a.name")).to_have_text(patterns, timeout=PATIENCE_S * 1000)


async def sort_by(page: Page, column: str) -> None:
    await page.get_by_role("columnheader", name=column).get_by_role("button").click()


@pytest.mark.parametrize("width", [1400, 390])
async def test_no_list_cuts_a_name_a_status_or_a_message(rest: Rest, place: str, opened: Open, width: int) -> None:
    await create_deployment(rest, place, LONG_NAME, replicas=1)
    await create_service(rest, place, LONG_NAME)
    await create_claim(rest, place, LONG_NAME)
    await create_event(rest, place, LONG_NAME)
    async with opened() as page:
        await page.set_viewport_size({"width": width, "height": 900})
        for view in ("overview", "workloads", "pods", "services", "storage", "events", "search/kube-state"):
            await page.evaluate(GO, f"{view}?namespace={namespace_of(place)}")
            await page.get_by_role("table").get_by_role("link", name=LONG_NAME).first.wait_for()
            assert await page.evaluate(CUT_TEXTS) == [], view


async def test_workloads_keep_their_order_and_filter_during_updates(rest: Rest, place: str, opened: Open) -> None:
    for name in ("kafka-10", "kafka-2", "redis"):
        await create_deployment(rest, place, name)
    async with opened() as page:
        await page.evaluate(GO, f"workloads?namespace={namespace_of(place)}")
        await sort_by(page, "Name")
        await sort_by(page, "Name")
        await expect_names(page, "redis", "kafka-10", "kafka-2")
        await page.get_by_label("Filter").fill("nothing")
        await page.get_by_text("Nothing matches the filter.").wait_for()
        await page.get_by_label("Filter").fill("KAFKA")
        await create_deployment(rest, place, "zookeeper")
        await create_deployment(rest, place, "kafka-3")
        await expect_names(page, "kafka-10", "kafka-3", "kafka-2")
        assert await page.locator(".filter:focus").count() == 1

        await page.get_by_role("link", name="kafka-3").click()
        await page.get_by_role("heading", name="kafka-3").wait_for()
        await page.go_back()
        await expect_names(page, "kafka-10", "kafka-3", "kafka-2")


async def test_pods_stay_below_their_workload_in_any_order(rest: Rest, place: str, opened: Open) -> None:
    await create_deployment(rest, place, "api", replicas=1)
    await create_deployment(rest, place, "web")
    async with opened() as page:
        await page.evaluate(GO, f"workloads?namespace={namespace_of(place)}")
        await page.get_by_role("button", name="Pods of api").click()
        await sort_by(page, "Name")
        await sort_by(page, "Name")
        await expect(page.get_by_role("table").locator("a.name")).to_contain_text(["/web", "/api", "api-"])


async def test_pods_are_filtered_by_their_status_and_readiness(rest: Rest, place: str, opened: Open) -> None:
    await rest.made(f"{place}/pods", {"metadata": {"name": "single"}, "spec": {"containers": CONTAINERS}})
    pair = [*CONTAINERS, {"name": "proxy", "image": "proxy"}]
    await rest.made(f"{place}/pods", {"metadata": {"name": "pair"}, "spec": {"containers": pair}})
    async with opened() as page:
        await page.evaluate(GO, f"pods?namespace={namespace_of(place)}")
        await page.get_by_label("Filter").fill("unschedulable 0/2")
        await expect_names(page, "pair")


async def test_services_are_sorted_and_filtered(rest: Rest, place: str, opened: Open) -> None:
    for name in ("cart", "web-a", "web-b"):
        await create_service(rest, place, name)
    async with opened() as page:
        await page.evaluate(GO, f"services?namespace={namespace_of(place)}")
        await page.get_by_label("Filter").fill("web")
        await sort_by(page, "Name")
        await sort_by(page, "Name")
        await expect_names(page, "web-b", "web-a")


async def test_claims_are_sorted_by_their_capacity(rest: Rest, place: str, opened: Open) -> None:
    for name, size in (("large", "1Ti"), ("medium", "2Gi"), ("small", "500Mi")):
        await create_claim(rest, place, name, size)
    async with opened() as page:
        await page.evaluate(GO, f"storage?namespace={namespace_of(place)}")
        await sort_by(page, "Capacity")
        await expect_names(page, "small", "medium", "large")
        assert not re.search("<unset>|VolumeAttributesClass", await page.get_by_role("table").inner_text())


@pytest.mark.parametrize(
    ("known", "unknown"),
    [
        pytest.param([0, 2, 10], [None], id="numbers"),
        pytest.param(["119s", "3m5s", "10m", "4h2m", "3d4h", "2y70d"], [""], id="durations"),
        pytest.param(["0", "250m", "1.5", "900Mi", "1G", "1Gi", "8Ei"], [""], id="quantities"),
        pytest.param(["10.0.0.9", "10.0.0.10", "10.0.1.1"], [], id="addresses"),
    ],
)
async def test_values_are_ordered_by_size_and_unknown_ones_last(opened: Open, known: Any, unknown: Any) -> None:
    sort = "async ([rows, down]) => (await import('./sorting.js')).sorted(rows, (row) => row, down)"
    rows = [*unknown, *known[1:], known[0]]
    async with opened() as page:
        assert await page.evaluate(sort, [rows, False]) == [*known, *unknown]
        assert await page.evaluate(sort, [rows, True]) == [*reversed(known), *unknown]


async def test_a_long_list_on_a_phone_shows_whole_messages_to_its_end(rest: Rest, place: str, opened: Open) -> None:
    for number in range(250):
        await create_event(rest, place, f"web-{number}", MESSAGE * (1 + number % 3))
    async with opened() as page:
        await page.set_viewport_size(PHONE)
        await page.evaluate(GO, f"events?namespace={namespace_of(place)}")
        await sort_by(page, "Object")
        await page.get_by_role("link", name="web-0").press("End")
        await expect(page.get_by_role("link", name="web-249")).to_be_in_viewport()
        assert await page.get_by_role("row").count() < 100
        assert await page.evaluate(CUT_TEXTS) == []
        await page.get_by_text(MESSAGE, exact=True).last.wait_for()


async def test_empty_pages_show_commands_as_code(place: str, opened: Open) -> None:
    async with opened() as page:
        for view, command in (("releases", "helm install"), ("compose", "steer compose up")):
            await page.evaluate(GO, f"{view}?namespace={namespace_of(place)}")
            await page.locator("code", has_text=command).wait_for()
            assert "`" not in await page.get_by_role("main").inner_text()


async def test_autoscalers_have_a_view_of_their_own(opened: Open) -> None:
    async with opened() as page:
        await page.evaluate(GO, "autoscalers")
        await page.get_by_role("heading", name="Autoscalers").wait_for()
        await page.locator(".menu [aria-current]", has_text="Autoscalers").wait_for()
