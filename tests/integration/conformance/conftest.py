"""What Kubernetes' conformance tests ask of an API server, asked of one member without nodes by plain JSON over HTTPS."""

from __future__ import annotations

from collections.abc import AsyncIterator
from typing import Any

import pytest

from steersman.clock import SystemEntropy
from tests.integration.served import InProcessCluster, Rest
from tests.support.objects import pod

MERGE = "application/merge-patch+json"
STRATEGIC = "application/strategic-merge-patch+json"
JSON_PATCH = "application/json-patch+json"
APPLY = "application/apply-patch+yaml"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"


@pytest.fixture(scope="session")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[InProcessCluster]:
    """One member for all tests of this folder."""
    async with InProcessCluster(tmp_path_factory.mktemp("conformance"), 1) as one:
        yield one


@pytest.fixture(scope="session")
async def api(cluster: InProcessCluster) -> Api:
    """The administrator."""
    return Api(cluster.rest())


@pytest.fixture
async def namespace(api: Api) -> AsyncIterator[str]:
    """A namespace of the test's own."""
    made = await api.post("/api/v1/namespaces", {"metadata": {"generateName": "c-"}})
    name = made["metadata"]["name"]
    yield name
    await api.rest.ask("DELETE", f"/api/v1/namespaces/{name}")


class Api:
    """Asks, and expects one status: the answer's document is what is given back."""

    def __init__(self, rest: Rest) -> None:
        self.rest = rest

    async def ask(self, method: str, path: str, body: Any = None, expected: int = 200, **headers: str) -> Any:
        answer = await self.rest.ask(method, path, body, **headers)
        assert answer.status == expected, (method, path, answer.status, answer.body)
        return answer.json

    async def get(self, path: str, expected: int = 200, **headers: str) -> Any:
        return await self.ask("GET", path, None, expected, **headers)

    async def post(self, path: str, body: Any, expected: int = 201, **headers: str) -> Any:
        return await self.ask("POST", path, body, expected, **headers)

    async def put(self, path: str, body: Any, expected: int = 200) -> Any:
        return await self.ask("PUT", path, body, expected)

    async def patch(self, path: str, body: Any, kind: str = MERGE, expected: int = 200) -> Any:
        return await self.ask("PATCH", path, body, expected, Content_Type=kind)

    async def delete(self, path: str, body: Any = None, expected: int = 200) -> Any:
        return await self.ask("DELETE", path, body, expected)

    async def groups(self) -> list[dict[str, Any]]:
        """The API groups, without those of other tests' custom kinds, which may be about to go."""
        return [group for group in (await self.get("/apis"))["groups"] if not group["name"].endswith(".example.com")]

    async def gone(self, path: str) -> None:
        """Delete what need not be there."""
        await self.rest.ask("DELETE", path)


def unique(prefix: str) -> str:
    """A name that no other test uses: for what lies in no namespace."""
    return f"{prefix}-{SystemEntropy().token(6).lower()}"


def unstarted_pod(name: str, **spec: Any) -> dict[str, Any]:
    """A pod that nobody starts: there is no node."""
    container = {"name": "main", "image": "registry.example/app:1", "resources": spec.pop("resources", {})}
    return pod(name, container=container, **{"labels": {"app": name}, "terminationGracePeriodSeconds": 0, **spec})


def template(**labels: str) -> dict[str, Any]:
    return {
        "metadata": {"labels": labels},
        "spec": {"containers": [{"name": "main", "image": "registry.example/app:1"}]},
    }
