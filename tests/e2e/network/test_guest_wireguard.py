"""A whole lab with `--encrypt-pod-traffic`: the nodes exchange and rotate their keys through the control plane.

It needs a kernel with WireGuard, so `tests/vm` runs it in a guest.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from steersman.types import Node
from steersman_common.network.podencryption import published_keys
from tests.e2e.raised import Lab, eventually, own_topology, pod

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest")]

SERVER = "mkdir /www && head -c 200000 /dev/zero >/www/file && exec httpd -f -p 8080 -h /www"
FLAGS = ("--control-flag=--wireguard-key-rotation=1m", "--control-flag=--node-lease=2m", "--timeout", "900")


@pytest.mark.timeout(3600)
def test_pods_on_two_nodes_talk_through_wireguard_before_and_after_a_rotation(tmp_path: Path) -> None:
    lab = Lab(own_topology("w", 1, 2), tmp_path / "config.yaml")

    def generation() -> int:
        keys = [published_keys(node) for node in lab.client.list(Node)]
        return min(one.generation if one is not None else -1 for one in keys)

    def encrypted_bytes() -> int:
        links = json.loads(lab.on("node-1", "ip -json -statistics link show type wireguard"))
        return sum(link["stats64"]["rx"]["bytes"] for link in links if "stats64" in link)

    def downloads_encrypted() -> bool:
        before = encrypted_bytes()
        size = lab.run("exec", "client", "--", "sh", "-c", f"timeout 20 wget -qO- {address}:8080/file | wc -c").stdout
        return size.strip() == "200000" and encrypted_bytes() - before >= 200000

    try:
        lab.up("--encrypt-pod-traffic", *FLAGS)
        client, server = pod("client"), pod("server", SERVER)
        client["spec"]["nodeName"], server["spec"]["nodeName"] = "node-1", "node-2"
        lab.apply(client, server)
        eventually(lambda: len(lab.ready_pods("default")) == 2, "both pods are ready", every=2)
        (address,) = (one.status.pod_ip for one in lab.pods("default") if one.name == "server")
        eventually(downloads_encrypted, "the file comes through WireGuard", every=2)
        first = generation()
        assert first >= 0
        eventually(lambda: generation() >= first + 2, "both keys of both nodes were replaced", within=900, every=5)
        eventually(downloads_encrypted, "the file comes through WireGuard with the new keys", every=2)
    finally:
        lab.down()
