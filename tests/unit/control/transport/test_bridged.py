"""Which client a call through the gRPC bridge belongs to."""

from types import SimpleNamespace

import pytest

from steersman_control.transport import bridged


@pytest.mark.parametrize(
    ("peer", "is_the_client"),
    [
        ("unix-abstract:steersman-client-abc", True),
        ("unix-abstract:my-steersman-client-abc", False),
        ("unix:/tmp/steersman-client-abc", False),
        ("unix:steersman-client-abc", False),
    ],
)
def test_only_the_bridges_own_socket_stands_for_its_client(monkeypatch, peer, is_the_client):
    client = bridged.BridgedClient(b"certificate", "192.0.2.1")
    monkeypatch.setitem(bridged.CLIENTS, "unix-abstract:steersman-client-abc", client)
    assert (bridged.client_of(SimpleNamespace(peer=lambda: peer)) is client) is is_the_client
