"""Nodes and control hosts join through one real member, with tokens."""

from __future__ import annotations

import re
import subprocess

import grpc
import grpc.aio
import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman_control.ca.certificates import ca_hash
from steersman_control.ca.identity import SubjectCache
from tests.support.patience import PATIENCE_S


def certificate_request() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    csr = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([])).sign(key, hashes.SHA256())
    return csr.public_bytes(serialization.Encoding.PEM)


async def join(control, token: str, name: str = "node-1", csr: bytes = b"") -> node_pb2.JoinResponse:
    trusted = grpc.ssl_channel_credentials((control.folder / "ca" / "ca.crt").read_bytes())
    async with grpc.aio.secure_channel(control.members[0].bootstrap, trusted) as connection:
        request = node_pb2.JoinRequest(token=token, node_name=name, csr_pem=csr or certificate_request())
        try:
            return await node_pb2_grpc.NodeBootstrapStub(connection).Join(request, timeout=PATIENCE_S)
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None


async def test_a_token_is_traded_for_a_nodes_certificate(control):
    async with control.client() as client:
        token = await client.create_join_token(uses=1, description="test")
    assert token.ca_hash == control.authority.hash
    answer = await join(control, token.token)
    caller = SubjectCache().caller(answer.certificate_pem)
    assert caller.node == "node-1"
    assert list(answer.members) == [control.members[0].grpc]
    with pytest.raises(ApiError, match="has no uses left") as refused:
        await join(control, token.token, "node-2")
    assert refused.value.code == 401


async def prepare_join(control, token: str, /, **fields) -> node_pb2.PrepareJoinResponse:
    trusted = grpc.ssl_channel_credentials((control.folder / "ca" / "ca.crt").read_bytes())
    async with grpc.aio.secure_channel(control.members[0].bootstrap, trusted) as connection:
        request = node_pb2.PrepareJoinRequest(token=token, name="new-host", **fields)
        try:
            return await node_pb2_grpc.NodeBootstrapStub(connection).PrepareJoin(request, timeout=PATIENCE_S)
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None


async def test_only_a_token_for_control_hosts_gets_the_clusters_keys(control):
    async with control.client() as client:
        for_nodes = await client.create_join_token()
        for_members = await client.create_join_token(uses=1, control=True)
    assert not (await prepare_join(control, for_nodes.token, take_keys=True)).keys
    with pytest.raises(ApiError, match="admits only nodes"):
        await prepare_join(control, for_nodes.token, control=True, take_keys=True)
    checked = await prepare_join(control, for_members.token, control=True)
    assert (checked.from_leader, dict(checked.keys)) == (True, {})
    taken = await prepare_join(control, for_members.token, control=True, take_keys=True)
    assert taken.keys["ca.key"] == (control.folder / "ca" / "ca.key").read_bytes()
    with pytest.raises(ApiError, match="has no uses left"):
        await prepare_join(control, for_members.token, control=True, take_keys=True)


async def test_creating_a_token_for_control_hosts_needs_the_permission_to_export_keys(control):
    control.user("joiner", "joiners")
    rbac, metadata = "rbac.authorization.k8s.io", {"name": "joiner"}
    rule = {"apiGroups": ["*"], "resources": ["jointokens"], "verbs": ["create"]}
    binding = {
        "roleRef": {"apiGroup": rbac, "kind": "ClusterRole", "name": "joiner"},
        "subjects": [{"apiGroup": rbac, "kind": "User", "name": "joiner"}],
    }
    async with control.client() as admin, control.client("joiner") as joiner:
        await admin.create({"apiVersion": f"{rbac}/v1", "kind": "ClusterRole", "metadata": metadata, "rules": [rule]})
        await admin.create({"apiVersion": f"{rbac}/v1", "kind": "ClusterRoleBinding", "metadata": metadata, **binding})
        assert (await joiner.create_join_token()).token
        with pytest.raises(ApiError, match="cannot export"):
            await joiner.create_join_token(control=True)


async def test_a_node_joins_with_the_initial_token(control):
    assert (await join(control, (control.folder / "token").read_text().strip(), "node-9")).certificate_pem


@pytest.mark.parametrize(
    ("token", "name", "csr"),
    [
        ("", "node-1", b""),
        ("zzzzzz.0123456789abcdef", "node-1", b""),
        ("abcdef.0123456789abcdef", "No_Node", b""),
        ("abcdef.0123456789abcdef", "n", b"nonsense"),
    ],
)
async def test_an_invalid_token_name_or_request_is_refused(control, token, name, csr):
    with pytest.raises(ApiError) as refused:
        await join(control, token, name, csr)
    assert refused.value.code in (400, 401)


async def test_a_join_that_is_too_large_is_refused(control):
    with pytest.raises(ApiError) as refused:
        await join(control, "abcdef.0123456789abcdef", csr=b"x" * (1 << 20))
    assert "larger than max" in refused.value.message


def test_the_server_shows_the_ca_that_nodes_pin(control):
    """A joining node has only the CA's hash, and finds the CA in the server's chain."""
    host, _, port = control.members[0].bootstrap.rpartition(":")
    shown = subprocess.run(
        ["openssl", "s_client", "-connect", f"{host}:{port}", "-showcerts"],
        input=b"",
        capture_output=True,
        check=False,
        timeout=PATIENCE_S,
    ).stdout.decode()
    chain = re.findall("-----BEGIN CERTIFICATE-----.+?-----END CERTIFICATE-----", shown, re.DOTALL)
    assert ca_hash(chain[1].encode()) == control.authority.hash
