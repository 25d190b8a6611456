"""An agent tells a member from a node that has taken over the member's address."""

from __future__ import annotations

import grpc.aio
import pytest

from steersman.clock import SystemClock
from steersman_control.ca.certificates import CertificateAuthority
from steersman_node.controlplane import credentials


@pytest.mark.parametrize(("holder", "code"), [("member", "UNIMPLEMENTED"), ("node", "UNAVAILABLE")])
async def test_a_certificate_for_the_address_is_not_enough(holder: str, code: str) -> None:
    authority, _ = CertificateAuthority.create(SystemClock())
    key, request = credentials.new_key("node-1")
    certificates = {
        "member": authority.issue_member("control-1", [], key).certificate,
        "node": authority.sign_serving(request, ["127.0.0.1"]),
    }
    server = grpc.aio.server()
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([(key, certificates[holder])]))
    await server.start()
    try:
        tls = grpc.ssl_channel_credentials(authority.certificate_pem)
        async with credentials.member_channel(f"127.0.0.1:{port}", tls) as channel:
            with pytest.raises(grpc.aio.AioRpcError) as failure:
                await channel.unary_unary("/any/Call")(b"")
    finally:
        await server.stop(0)
    assert failure.value.code().name == code
