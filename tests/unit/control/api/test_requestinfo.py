"""What paths address."""

from __future__ import annotations

import pytest

from steersman.errors import ApiError
from steersman_control.api.requestinfo import RequestInfo, request_info


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        ("/api/v1/pods", RequestInfo("", "v1", "pods")),
        ("/api/v1/pods/", RequestInfo("", "v1", "pods")),
        ("/api/v1/pods//", RequestInfo("", "v1", "pods")),
        ("/api/v1/namespaces//pods", RequestInfo("", "v1", "pods", has_empty_namespace=True)),
        ("/api/v1/watch/namespaces//pods", RequestInfo("", "v1", "pods", watch=True, has_empty_namespace=True)),
        ("/api/v1/nodes/n", RequestInfo("", "v1", "nodes", name="n")),
        ("/api/v1/namespaces", RequestInfo("", "v1", "namespaces")),
        ("/api/v1/namespaces/a", RequestInfo("", "v1", "namespaces", name="a")),
        ("/api/v1/namespaces/a/finalize", RequestInfo("", "v1", "namespaces", name="a", subresource="finalize")),
        ("/api/v1/namespaces/a/pods", RequestInfo("", "v1", "pods", "a")),
        ("/api/v1/namespaces/a/pods/b/exec", RequestInfo("", "v1", "pods", "a", "b", "exec")),
        ("/api/v1/namespaces/a/pods/b/proxy/x/y", RequestInfo("", "v1", "pods", "a", "b", "proxy", "x/y")),
        ("/api/v1/watch/namespaces/a/pods/b", RequestInfo("", "v1", "pods", "a", "b", watch=True)),
        ("/apis/apps/v1/namespaces/a/deployments/b/scale", RequestInfo("apps", "v1", "deployments", "a", "b", "scale")),
        ("/api/v1/namespaces/a/events/b%3Ac", RequestInfo("", "v1", "events", "a", "b:c")),
    ],
)
def test_a_path_addresses_a_place(path: str, expected: RequestInfo) -> None:
    assert request_info(path) == expected


@pytest.mark.parametrize(
    "path",
    ["", "/", "/api", "/api/v1", "/apis/apps/v1", "/healthz/ping", "/apis//v1/pods", "api/v1/pods/x/y"],
)
def test_other_paths_mean_themselves(path: str) -> None:
    assert request_info(path) is None


@pytest.mark.parametrize(
    "path",
    [
        "namespaces/a/secrets/..%2F..%2Fb",
        "watch/namespaces/a/secrets/..%2Fb",
        "namespaces/a%2Fb/secrets",
        "namespaces/a%2Fb/status",
        "nodes/a%2Fb",
        "nodes/a/proxy%2Fb",
    ],
)
def test_a_slash_in_a_name_cannot_lead_elsewhere(path: str) -> None:
    with pytest.raises(ApiError, match="may not contain '/'"):
        request_info(f"/api/v1/{path}")


@pytest.mark.parametrize("target", ["nodes/n", "namespaces/a/pods/p"])
def test_a_proxys_path_may_have_an_escaped_slash(target: str) -> None:
    """Generated clients send it so."""
    assert request_info(f"/api/v1/{target}/proxy/stats%2Fsummary").path == "stats/summary"
