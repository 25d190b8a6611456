"""Every route of the served OpenAPI with bad bodies, queries, selectors, patches and headers: no 5xx, no traceback, no hang.

What is asked comes from the OpenAPI that the member serves, so a new kind or route is tried without anybody adding it here.
`--seed` and `--scale` select other requests, and more.
"""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import quote, urlencode

import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st

from tests.support import depth

REQUESTS = depth.scaled(150)
GROUP = 5  # requests of one example

TEXTS = st.one_of(
    st.sampled_from(
        [
            "a",
            "fuzz",
            "default",
            "kube-system",
            "-1",
            "0",
            "1",
            "99999999999999999999",
            "a=b",
            "a!=b,c",
            "a,=b",
            "(((",
            "!x",
            "spec.nodeName=x",
            "metadata.name=x",
            "in(x)",
            "All",
            "true",
            "false",
            "1s",
            "Foreground",
            "Strict",
            "NotOlderThan",
            "Exact",
            "%00",
            "..",
            "./",
            "*",
            "Ab",
            "fuzz/../x",
        ]
    ),
    st.sampled_from(["", " ", "é", "x" * 300, "a b", "\u0000", "eyJ2IjoxfQ"]),
    st.text(st.characters(codec="utf-8", exclude_characters="\r\n"), max_size=6),
)
QUERIES = st.sampled_from(
    [
        "labelSelector",
        "fieldSelector",
        "limit",
        "continue",
        "resourceVersion",
        "resourceVersionMatch",
        "timeoutSeconds",
        "fieldManager",
        "fieldValidation",
        "dryRun",
        "force",
        "gracePeriodSeconds",
        "propagationPolicy",
        "orphanDependents",
        "pretty",
        "sendInitialEvents",
        "allowWatchBookmarks",
        "container",
        "follow",
        "tailLines",
        "sinceSeconds",
        "limitBytes",
        "command",
        "stdin",
        "tty",
        "ports",
        "path",
        "includeObject",
        "nonsense",
    ]
)
MEDIA = st.sampled_from(
    [
        "application/json",
        "application/yaml",
        "application/json-patch+json",
        "application/merge-patch+json",
        "application/strategic-merge-patch+json",
        "application/apply-patch+yaml",
        "application/vnd.kubernetes.protobuf",
        "text/plain",
        "",
    ]
)
HEADERS = st.fixed_dictionaries(
    {},
    optional={
        "Content-Type": MEDIA,
        "Accept": st.sampled_from(
            [
                "*/*",
                "application/json;as=Table;v=v1;g=meta.k8s.io",
                "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io",
                "application/yaml",
                "application/vnd.kubernetes.protobuf",
                "image/png",
                ";;;",
            ]
        ),
        "Authorization": st.sampled_from(["Bearer x", "Basic eA==", "Bearer", "x"]),
        "Impersonate-User": st.sampled_from(["", "bob", "system:serviceaccount:a:b"]),
        "Impersonate-Uid": st.just("7"),
        "Impersonate-Group": st.just("system:masters"),
        "If-None-Match": st.just("*"),
        "Accept-Encoding": st.sampled_from(["gzip", "br;q=x"]),
        "Content-Encoding": st.just("gzip"),
        "Upgrade": st.sampled_from(["websocket", "SPDY/3.1", "h2c"]),
        "User-Agent": st.sampled_from(["", "kubectl/v1 (x)", "/"]),
    },
)
JUNK = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**70), 2**70) | TEXTS,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(TEXTS, inner, max_size=3),
    max_leaves=6,
)
PATCHES = st.sampled_from(
    [
        [{"op": "remove", "path": "/metadata"}],
        [{"op": "add", "path": "/metadata/labels", "value": {"a": "b"}}],
        [{"op": "test", "path": "/kind", "value": 3}],
        {"metadata": {"labels": None}},
        {"metadata": {"name": "other"}},
        {"$patch": "delete"},
        {"spec": {"$retainKeys": 3}},
        {"metadata": {"managedFields": [{}]}},
        {"spec": []},
    ]
)


@st.composite
def bodies(draw: Any, kind: tuple[str, str] | None) -> bytes:
    """A body that might be meant for a kind."""
    match draw(st.integers(0, 5)):
        case 0:
            return draw(st.binary(max_size=40))
        case 1:
            return b"a: &a [*a]\nb: 1" if draw(st.booleans()) else b"x: 1\nx: 2\n--- {"
        case 2:
            return b"[" * draw(st.sampled_from([10, 200, 100_000]))
        case 3:
            return json.dumps(draw(PATCHES | JUNK)).encode("utf-8", "replace")
    document: dict[str, Any] = {"metadata": {"name": draw(st.sampled_from(["fuzz", "default", "a b"]))}}
    if kind is not None:
        document["apiVersion"], document["kind"] = kind
    for name in draw(
        st.lists(st.sampled_from(["spec", "status", "data", "rules", "subjects", "roleRef", "target"]), max_size=3)
    ):
        document[name] = draw(JUNK)
    if draw(st.booleans()):
        document["metadata"] |= draw(
            st.dictionaries(st.sampled_from(["labels", "uid", "resourceVersion", "finalizers"]), JUNK)
        )
    data = json.dumps(document).encode("utf-8", "replace")
    if draw(st.integers(0, 4)) == 0:
        at = draw(st.integers(0, len(data)))
        data = (
            data[:at]
            + draw(st.sampled_from([b"\xff", b"\x00", b'"', b"{", b"\\ud800"]))
            + data[at + draw(st.integers(0, 2)) :]
        )
    return data


Route = tuple[str, str, tuple[str, str] | None]


def routes_of(member: Any) -> list[Route]:
    """Method, path and kind of all that the member says it serves."""
    found: list[Route] = []
    for path in member.get("/openapi/v3")["paths"]:
        for route, methods in member.get(f"/openapi/v3/{path}")["paths"].items():
            for method, operation in methods.items():
                if method in ("get", "put", "post", "patch", "delete"):
                    gvk = operation.get("x-kubernetes-group-version-kind") or {}
                    version = "/".join(filter(None, (gvk.get("group"), gvk.get("version"))))
                    found.append((method.upper(), route, (version, gvk["kind"]) if gvk.get("kind") else None))
    return sorted(found, key=str)


@pytest.fixture(scope="module")
def routes(member: Any) -> list[Route]:
    found = routes_of(member)
    assert len(found) > 200, "the served OpenAPI names too few routes to be all"
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "fuzz"}}
    status, answer = member.ask(
        "POST", "/api/v1/namespaces", json.dumps(namespace).encode(), {"Content-Type": "application/json"}
    )
    assert status == 201, answer
    return found


def filled(draw: Any, route: str) -> str:
    parts = []
    for part in route.split("/"):
        if part == "{namespace}":
            parts.append(quote(draw(st.sampled_from(["default", "fuzz", "absent", "é x"])), safe=""))
        elif part.startswith("{"):
            parts.append(quote(draw(st.sampled_from(["fuzz", "default", "a%b", "..", "ä"])), safe=""))
        else:
            parts.append(part)
    return "/".join(parts)


def check_request(member: Any, method: str, path: str, body: bytes | None, headers: dict[str, str]) -> None:
    """Ask, and hold the answer to its promises."""
    request = (method, path, (body or b"")[:300], headers)
    try:
        status, answer = member.ask(method, path, body, headers)
    except TimeoutError:
        raise AssertionError(f"no answer to {request}") from None
    except ConnectionError:  # closed on a malformed request: the next one must be answered
        status, answer = member.ask("GET", "/readyz")
        assert status == 200, request
        return
    assert status < 500, (request, status, answer[:2000])
    if status >= 400 and answer.startswith(b"{"):
        document = json.loads(answer)
        assert document["kind"] == "Status", (request, document)
        assert (document["code"], bool(document["message"])) == (status, True), (request, document)


@pytest.mark.release
@pytest.mark.no_retry
@seed(depth.seed())
@settings(
    max_examples=max(REQUESTS // GROUP, 1),
    deadline=None,
    database=None,
    suppress_health_check=list(HealthCheck),
)
@given(data=st.data())
def test_no_request_makes_an_accident(member: Any, routes: list[Route], data: Any) -> None:
    for _ in range(GROUP):
        method, route, kind = data.draw(st.sampled_from(routes))
        path = filled(data.draw, route)
        query = data.draw(st.lists(st.tuples(QUERIES, TEXTS), max_size=3))
        # A watch goes on until its time is over; a second is enough.
        if any(name in ("watch", "follow") for name, _ in query) or "/watch/" in route:
            query = [*((n, v) for n, v in query if n != "timeoutSeconds"), ("timeoutSeconds", "1")]
        if query:
            path += "?" + urlencode(query, errors="replace")
        headers = dict(data.draw(HEADERS))
        body = data.draw(bodies(kind)) if method != "GET" else None
        if method == "PATCH":
            headers.setdefault("Content-Type", data.draw(MEDIA))
        if body is not None:
            headers.setdefault("Content-Type", "application/json")
        check_request(member, method, path, body, headers)


def test_every_route_answers_plain_nonsense(member: Any, routes: list[Route]) -> None:
    """Each of them once, so that none is missed by chance."""
    for method, route, kind in routes:
        if "/watch/" in route:
            continue
        path = route.replace("{namespace}", "fuzz").replace("{name}", "fuzz").replace("{path}", "x")
        body = None
        if method not in ("GET", "DELETE"):
            body = json.dumps(
                {"apiVersion": kind[0] if kind else "v1", "kind": kind[1] if kind else "X", "spec": 3}
            ).encode()
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        check_request(member, method, path, body, {"Content-Type": media})


def test_the_member_had_no_accident(member: Any, routes: list[Route]) -> None:
    assert member.ask("GET", "/readyz")[0] == 200
    assert member.tracebacks() == ""
