"""The agent's ports: their flags, a port that is taken, and the former metrics port."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import click
import pytest
from click.testing import CliRunner

from node.flags.listening import listener_options
from node.kubeletapi.listeners import Listeners
from node.metrics import formerport
from steersman.types import Pod
from steersman_common.transport import httpserver


def kubelet_port(data_dir: Path, address: str) -> str:
    @click.command()
    @listener_options
    def run(**options: Any) -> None:
        listeners = Listeners(options)
        listeners.open(data_dir, has_joined=False)
        click.echo(listeners.kubelet_port)
        listeners.close()

    return CliRunner().invoke(run, ["--metrics-listen", "127.0.0.1:0", "--kubelet-listen", address]).output.strip()


def test_the_kubelet_api_can_be_moved_or_turned_off(tmp_path: Path) -> None:
    assert int(kubelet_port(tmp_path, "127.0.0.1:0")) > 0
    assert kubelet_port(tmp_path, "") == "0"
    assert "'10250' is not HOST:PORT" in kubelet_port(tmp_path, "10250")


def test_a_port_that_is_taken_causes_only_a_warning(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    with httpserver.listen("127.0.0.1", 0) as other:
        assert kubelet_port(tmp_path, f"127.0.0.1:{other.getsockname()[1]}") == "0"
    assert "The kubelet API is not served: Address already in use" in caplog.text
    assert "change --kubelet-listen" in caplog.text


def test_a_new_host_never_takes_the_former_port(tmp_path: Path) -> None:
    assert formerport.listen(tmp_path, may_be_in_use=False, port=0) is None
    assert formerport.listen(tmp_path, may_be_in_use=True, port=0) is None, "not even after a restart"


async def test_an_upgraded_host_serves_the_former_port_until_a_pod_needs_it(tmp_path: Path) -> None:
    listener = formerport.listen(tmp_path, may_be_in_use=True, port=0)
    assert listener is not None
    address = listener.getsockname()

    def pod(name: str, *, host_network: bool) -> Pod:
        containers = [{"name": "main", "ports": [{"containerPort": address[1]}]}]
        return Pod.from_dict(
            {"metadata": {"name": name}, "spec": {"hostNetwork": host_network, "containers": containers}}
        )

    async def handle(_request: httpserver.Request) -> httpserver.Response:
        return httpserver.Response(200, httpserver.PLAIN, b"ok")

    pods = [pod("web", host_network=False)]
    serving = asyncio.ensure_future(
        formerport.serve(listener, handle, lambda: pods, tmp_path, lambda _: asyncio.sleep(0))
    )
    reader, writer = await asyncio.open_connection(*address)
    writer.write(b"GET /metrics HTTP/1.1\r\n\r\n")
    assert (await reader.read()).endswith(b"ok")
    writer.close()
    pods.append(pod("node-exporter", host_network=True))
    assert (await serving).name == "node-exporter"
    httpserver.listen(*address).close()
    assert formerport.listen(tmp_path, may_be_in_use=True, port=0) is None
