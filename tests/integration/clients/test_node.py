"""The Node.js client in `examples/grpc/node`, against a real member."""

from __future__ import annotations

import asyncio
import os
import shutil
from contextlib import asynccontextmanager, suppress

import pytest

import steersman
from tests.integration.served import config_map
from tests.support.manual import ROOT
from tests.support.patience import PATIENCE_S


class Relay:
    """Forwards connections to a port while `open` is set."""

    def __init__(self, port):
        self.port, self.writers, self.open = port, [], asyncio.Event()
        self.open.set()

    async def serve(self, reader, writer):
        await self.open.wait()
        upstream_reader, upstream_writer = await asyncio.open_connection("127.0.0.1", self.port)
        self.writers += [writer, upstream_writer]
        await asyncio.gather(self.copy(reader, upstream_writer), self.copy(upstream_reader, writer))

    async def copy(self, reader, writer):
        with suppress(ConnectionError):
            while data := await reader.read(1 << 20):
                writer.write(data)

    def cut(self):
        self.open.clear()
        while self.writers:
            self.writers.pop().transport.abort()


@pytest.fixture
async def run_client(cluster, rest, namespace, tmp_path):
    accounts = f"/api/v1/namespaces/{namespace}/serviceaccounts"
    await rest.made(accounts, {"metadata": {"name": "node"}})
    binding = {
        "metadata": {"name": "node"},
        "roleRef": {"kind": "ClusterRole", "name": "cluster-admin"},
        "subjects": [{"kind": "ServiceAccount", "name": "node", "namespace": namespace}],
    }
    await rest.made(f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings", binding)
    (tmp_path / "token").write_text((await rest.made(f"{accounts}/node/token", {"spec": {}}))["status"]["token"])
    shutil.copy(ROOT / "examples/grpc/node/watch.js", tmp_path)
    shutil.copy(cluster.folder / "ca" / "ca.crt", tmp_path)

    @asynccontextmanager
    async def run(port, watched, **streams):
        env = {
            "PATH": os.environ["PATH"],
            "NODE_PATH": str(ROOT / ".tools/grpc-js/node_modules"),
            "PROTO_DIR": f"{steersman.__path__[0]}/proto",
            "SERVER": f"127.0.0.1:{port}",
        }
        process = await asyncio.create_subprocess_exec("node", "watch.js", watched, cwd=tmp_path, env=env, **streams)
        try:
            async with asyncio.timeout(PATIENCE_S):
                yield process
        finally:
            if process.returncode is None:
                process.kill()
            await process.communicate()

    return run


@pytest.mark.release
async def test_it_pages_through_7_mb_and_resumes_its_watch(run_client, cluster, rest, namespace):
    path, relay = f"/api/v1/namespaces/{namespace}/configmaps", Relay(rest.port)
    names = [f"big-{number:02}" for number in range(25)]
    for name in names:
        await rest.made(path, {"metadata": {"name": name}, "data": {"key": "x" * 280_000}})
    await rest.until(f"{path}/kube-root-ca.crt", lambda answer: answer.status == 200)
    async with (
        await asyncio.start_server(relay.serve, "127.0.0.1") as server,
        run_client(server.sockets[0].getsockname()[1], namespace, stdout=asyncio.subprocess.PIPE) as process,
    ):

        async def expect(verb, *expected):
            for name in expected:
                assert (await process.stdout.readline()).decode() == f"{verb} {name}\n"

        await expect("LISTED", *names, "kube-root-ca.crt")
        await rest.made(path, config_map("seen"))
        await expect("ADDED", "seen")
        relay.cut()
        await rest.made(path, config_map("while-cut"))
        relay.open.set()
        await expect("ADDED", "while-cut")
        relay.cut()
        await rest.ask("DELETE", f"{path}/while-cut")
        newest = await rest.made(path, config_map("while-compacted"))
        cluster.members[0].store._applied.state.compact(int(newest["metadata"]["resourceVersion"]))
        relay.open.set()
        await expect("LISTED", *names, "kube-root-ca.crt", "seen", "while-compacted")
        relay.cut()


async def test_it_prints_the_reason_of_an_error(run_client, rest):
    async with run_client(rest.port, "kube-system", stderr=asyncio.subprocess.PIPE) as process:
        assert (await process.stderr.read()).startswith(b"Forbidden: configmaps is forbidden")
        assert await process.wait() == 1
