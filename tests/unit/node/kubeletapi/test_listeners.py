"""The agent's ports: their flags, and a port that is taken."""

from __future__ import annotations

from typing import Any

import click
import pytest
from click.testing import CliRunner

from steersman_common.transport import httpserver
from steersman_node.flags.listening import listener_options
from steersman_node.kubeletapi.listeners import Listeners


def kubelet_port(address: str) -> str:
    @click.command()
    @listener_options
    def run(**options: Any) -> None:
        listeners = Listeners(options)
        listeners.open()
        click.echo(listeners.kubelet_port)
        listeners.close()

    return CliRunner().invoke(run, ["--metrics-listen", "127.0.0.1:0", "--kubelet-listen", address]).output.strip()


def test_the_kubelet_api_can_be_moved_or_turned_off() -> None:
    assert int(kubelet_port("127.0.0.1:0")) > 0
    assert kubelet_port("") == "0"
    assert "'10250' is not HOST:PORT" in kubelet_port("10250")


def test_a_port_that_is_taken_causes_only_a_warning(caplog: pytest.LogCaptureFixture) -> None:
    with httpserver.listen("127.0.0.1", 0) as other:
        assert kubelet_port(f"127.0.0.1:{other.getsockname()[1]}") == "0"
    assert "The kubelet API is not served: Address already in use" in caplog.text
    assert "change --kubelet-listen" in caplog.text
