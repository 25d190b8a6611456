"""Each route of each kind is authorized, and recorded in the audit log: a caller without rights gets nowhere, and
everybody sees that they tried.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Iterator

import pytest

from steersman_control.registry import REGISTRY, Resource
from tests.support.patience import PATIENCE_S

# What everybody who was authenticated may do (role system:basic-user).
OPEN = {
    "selfsubjectaccessreviews.authorization.k8s.io",
    "selfsubjectrulesreviews.authorization.k8s.io",
    "selfsubjectreviews.authentication.k8s.io",
}
COLLECTION = {"list": "GET", "create": "POST", "deletecollection": "DELETE"}
ONE = {"get": "GET", "update": "PUT", "patch": "PATCH", "delete": "DELETE"}
STREAMS = {"exec", "attach", "portforward", "proxy", "log"}
PAGES = ["/api", "/apis", "/openapi/v2", "/metrics", "/openid/v1/jwks", "/.well-known/openid-configuration", "/nowhere"]


def routes(resource: Resource) -> Iterator[tuple[str, str]]:
    root = f"/apis/{resource.group}/{resource.version}" if resource.group else f"/api/{resource.version}"
    inside = f"{root}/namespaces/lost" if resource.namespaced else root
    plural = f"{inside}/{resource.plural}"
    for verb, method in COLLECTION.items():
        if verb in resource.verbs:
            yield method, plural
            if resource.namespaced and verb == "list":
                yield method, f"{root}/{resource.plural}"
    for verb, method in ONE.items():
        if verb in resource.verbs:
            yield method, f"{plural}/one"
    if "watch" in resource.verbs:
        yield "GET", f"{plural}?watch=1"
        yield "GET", f"{root}/watch/{resource.plural}"
    for subresource in resource.subresources:
        for method in ("GET", "POST", "PUT", "PATCH", "DELETE"):
            yield method, f"{plural}/one/{subresource}"


def bodies(method: str, path: str) -> tuple[str | None, dict[str, str]]:
    if method == "PATCH":
        return "{}", {"Content-Type": "application/merge-patch+json"}
    if path.endswith("/exec"):
        path += "?command=x&stdout=1"
    return ("{}" if method in ("POST", "PUT") else None), {}


@pytest.mark.parametrize("resource", REGISTRY.resources, ids=lambda r: f"{r.qualified}-{r.version}")
async def test_nobody_gets_anywhere_without_a_right_and_unseen(cluster, folder, resource):
    if resource.qualified in OPEN:
        return
    stranger = cluster.rest(user="alice")
    for method, path in routes(resource):
        body, headers = bodies(method, path)
        if path.endswith("/exec"):
            path += "?command=x&stdout=1"
        answer = await stranger.ask(method, path, body, **headers)
        assert answer.status in (403, 405), (method, path, answer.status, answer.body)
        if answer.status == 405:  # refused before anybody was asked, because there is nothing to be had
            assert "/one/" in path, (method, path)
            continue
        event = await audited(folder, answer.headers["Audit-Id"])
        assert event["user"]["username"] == "alice"
        assert event["objectRef"]["resource"] == resource.plural
        assert event["annotations"]["authorization.k8s.io/decision"] == "forbid", (method, path)
        assert event["responseStatus"]["code"] == 403


@pytest.mark.parametrize("page", PAGES)
async def test_pages_want_a_name(cluster, folder, page):
    nobody = cluster.rest(user="")
    answer = await nobody.get(page)
    assert answer.status == 401
    assert (await audited(folder, answer.headers["Audit-Id"]))["user"]["username"] == "system:anonymous"


@pytest.mark.release
async def test_methods_that_nobody_knows_are_refused_and_counted_as_one(cluster, rest):
    for method in ("BREW", "PROPFIND", "TRACE", "LOCK"):
        with_method = await rest.raw(f"{method} /api/v1/pods HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
        assert with_method.split()[1] in (b"400", b"405"), with_method
    exposition = (await rest.get("/metrics")).body.decode()
    for method in ("brew", "propfind", "trace", "lock"):
        assert f'"{method}"' not in exposition


async def test_a_target_that_is_no_path_is_refused(rest):
    answer = await rest.raw(b"OPTIONS * HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    assert answer.split()[1] == b"400"


async def test_numbers_that_fit_nowhere_are_the_clients_mistake(rest, place):
    huge = "9" * 40
    for path in (f"configmaps?limit={huge}", f"configmaps/x?gracePeriodSeconds={huge}"):
        answer = await rest.ask("DELETE", f"{place}/{path}")
        assert answer.status == 400, answer.body
    for options in ({"gracePeriodSeconds": 1 << 63}, {"preconditions": {"resourceVersion": huge}}):
        answer = await rest.ask("DELETE", f"{place}/configmaps/x", options)
        assert answer.status == 400, answer.body


async def audited(folder, identity: str) -> dict:
    """The completed event of a request; the log is written by a thread of its own."""
    async with asyncio.timeout(PATIENCE_S):
        while True:
            for line in reversed((folder / "audit.log").read_bytes().splitlines()[-400:]):
                try:
                    event = json.loads(line)
                except ValueError:
                    continue  # it is being written
                if event["auditID"] == identity and event["stage"] == "ResponseComplete":
                    return event
            await asyncio.sleep(0.01)
