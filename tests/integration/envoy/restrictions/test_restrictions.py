"""A route that restricts access is served with its restriction, or not at all.

A client without the right never gets the protected page, and a client with the right gets it where the route is usable.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator
from dataclasses import replace
from itertools import product
from pathlib import Path

import pytest

from steersman_control.ingress import ledger
from tests.integration.envoy.conftest import Node
from tests.integration.envoy.restrictions import cases
from tests.integration.envoy.restrictions.cases import AUTH_URL, FRIEND, NAMESPACE, STRANGER, Form, Restriction
from tests.integration.envoy.restrictions.judge import Case, Judge, add_gateway, running_judge

RESTRICTIONS = list(cases.ingress_restrictions())
PATHS = [*cases.path_forms(), *cases.combined_forms()]
PASSTHROUGHS = [form for form in cases.combined_forms() if form.service == "secure"]


@pytest.fixture
async def judge(node: Node, tmp_path: Path) -> AsyncIterator[Judge]:
    async with running_judge(node, tmp_path) as judge:
        yield judge


async def check(judge: Judge, generated: list[Case]) -> None:
    faults = await judge.faults(generated)
    assert not faults, "\n".join(faults)


async def test_a_sample_of_ingresses_keeps_its_restrictions(judge: Judge) -> None:
    sample = random.Random(1).sample(list(product(PATHS, RESTRICTIONS)), 20)
    await check(judge, [*sample, *product(cases.combined_forms(), RESTRICTIONS[:1])])


@pytest.mark.release
@pytest.mark.parametrize("restriction", RESTRICTIONS, ids=lambda restriction: restriction.name)
async def test_no_annotation_or_path_drops_a_restriction(judge: Judge, restriction: Restriction) -> None:
    await check(judge, [(form, restriction) for form in (*cases.annotation_forms(), *PATHS)])


@pytest.mark.release
async def test_an_unusable_restriction_closes_its_route(judge: Judge) -> None:
    lookbehind = Form(
        annotations=cases.of_nginx(use_regex="true"), path="/admin(?<!x)", path_type="ImplementationSpecific"
    )
    await check(judge, list(product([Form(), lookbehind, *PASSTHROUGHS], cases.unusable_restrictions())))


@pytest.mark.release
async def test_no_filter_or_match_drops_the_restriction_of_a_gateway_route(judge: Judge) -> None:
    await add_gateway(judge.teams)
    await check(judge, list(product(cases.gateway_forms(), cases.gateway_restrictions())))


@pytest.mark.release
@pytest.mark.parametrize(
    "settings", [{"whitelist-source-range": FRIEND}, {"block-cidrs": STRANGER}, {"global-auth-url": AUTH_URL}], ids=min
)
async def test_no_path_drops_a_global_restriction(judge: Judge, settings: dict[str, str]) -> None:
    await judge.teams.apply("kube-system", "v1/ConfigMap", "ingress-settings", data=settings)
    await check(judge, [(form, Restriction(min(settings), enforceable=True)) for form in PATHS])


@pytest.mark.release
async def test_a_restricted_path_that_another_namespace_contests_is_not_served_by_a_wider_route(judge: Judge) -> None:
    """The other namespace was first with a longer path, which the regular expression would take."""
    await judge.teams.apply(ledger.NAMESPACE, "v1/ConfigMap", ledger.NAME, data={ledger.KEY: "{}"})
    await judge.teams.add("team-b")
    await judge.teams.ingress("team-b", "first", "case-0.test/admin/b")
    form = Form(annotations=cases.of_nginx(use_regex="true"), path="/admin/[a-z]+", path_type="ImplementationSpecific")
    await check(judge, [(form, Restriction("allowlist", RESTRICTIONS[0].annotations))])
    assert "team-b" in await judge.get("case-0", 80, "/admin/b", STRANGER)


@pytest.mark.release
async def test_a_middleware_on_the_service_closes_every_form_of_route(judge: Judge) -> None:
    metadata = {"annotations": {"traefik.ingress.kubernetes.io/service.middlewares": "login"}}
    await judge.teams.client.patch("services", "secure", {"metadata": metadata}, NAMESPACE)
    await check(judge, [(replace(form, must_work=False), cases.UNRESTRICTED) for form in PASSTHROUGHS])
