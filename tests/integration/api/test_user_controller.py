"""`steersman.controller.run` as a process, against a real member."""

import asyncio
import json
import os
import subprocess
import sys
import urllib.request
from pathlib import Path

import pytest

from tests.integration.api.conftest import ControlPlane
from tests.support.patience import PATIENCE_S, until
from tests.support.ports import free_ports

pytestmark = pytest.mark.release

PROGRAM = """
import sys
sys.modules.update(dict.fromkeys(["steersman_control", "steersman_common", "aiohttp", "uvloop"]))
from steersman.controller import controller, run
from steersman.models import ConfigMap

@controller("reader", ConfigMap, namespace="default", labels="ask")
def reader(config_map, context):
    if config_map.name == "bad":
        next(iter(()))
    if not config_map.data:
        print("blocked", flush=True)
        config_map.data["answer"] = input()

run(reader)
"""


async def test_a_process_serves_metrics_and_finishes_its_work_on_sigterm(control: ControlPlane, tmp_path: Path) -> None:
    (port,), log = free_ports(1), tmp_path / "log"
    cluster = {"members": [control.members[0].grpc], "ca": "ca/ca.crt", "certificate": "admin.crt", "key": "admin.key"}
    config = control.folder / "config.yaml"
    config.write_text(json.dumps({"current": "test", "clusters": {"test": cluster}}))
    environment = os.environ | {"STEERSMAN_CONFIG": str(config), "STEERSMAN_METRICS_PORT": str(port)}

    def metrics() -> str:
        with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as response:
            return response.read().decode()

    async with control.client() as client:
        for name in "bad", "good":
            await client.create(
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": {"ask": ""}}}
            )
        with log.open("w") as output:
            process = await asyncio.create_subprocess_exec(
                sys.executable, "-c", PROGRAM, env=environment, stdin=subprocess.PIPE, stdout=output, stderr=output
            )
        try:
            await until(lambda: "blocked" in log.read_text() and "raised StopIteration" in log.read_text())
            assert 'steersman_controller_leader{controller="reader"} 1.0' in metrics()
            process.terminate()
            await until(lambda: "shutting down" in log.read_text())
            async with asyncio.timeout(PATIENCE_S):
                await process.communicate(b"42\n")
        finally:
            print(log.read_text())
            if process.returncode is None:
                process.kill()
                await process.communicate()
        assert process.returncode == 0
        assert (await client.get("configmaps", "good"))["data"] == {"answer": "42"}
        assert "holderIdentity" not in (await client.get("leases", "reader-controller"))["spec"]
