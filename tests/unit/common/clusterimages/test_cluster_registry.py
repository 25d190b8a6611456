"""The identity that requests to the built-in registry carry."""

import asyncio
from unittest.mock import Mock

from aiohttp import web
from aiohttp.test_utils import RawTestServer

from steersman_common.clusterimages import cluster_registry
from steersman_common.images.reference import parse


async def test_every_impersonated_group_is_sent(monkeypatch):
    groups = []

    async def handle(request):
        groups.append(request.headers.getall("Impersonate-Group"))
        return web.Response()

    acting = (("impersonate-user", "ann"), ("impersonate-group", "dev"), ("impersonate-group", "ops"))
    cluster = Mock(login=Mock(impersonation=acting, server_name=""), image_namespace="shop", members=())
    async with RawTestServer(handle) as server:
        cluster.server = str(server.make_url("/"))
        monkeypatch.setattr(cluster_registry, "https", Mock(token_header=lambda _: {}))
        with cluster_registry.ClusterRegistry.of(cluster) as registry:
            await asyncio.to_thread(registry.has_blob, parse("app:1"), "sha256:" + "0" * 64)
    assert groups == [["dev", "ops"]]
