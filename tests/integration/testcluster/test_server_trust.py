"""A kubeconfig's ways to verify the server. `steer`, the SDK and the REST clients accept what kubectl accepts."""

import asyncio
import ssl
import subprocess
import urllib.request

import pytest

from steersman import AsyncClient, config, kubeconfig
from steersman.errors import ApiError
from steersman.testing import existing_cluster
from steersman.transport import GrpcTransport
from steersman_common.transport import https
from tests.support.patience import PATIENCE_S

UNLISTED = "[::ffff:127.0.0.1]"  # reaches the server, but gRPC and OpenSSL do not find it in the certificate
SKIP = {"insecure-skip-tls-verify": True}
# The fields of the cluster's entry, its host, the variable that makes the system trust the CA, and whether that works.
CASES = {
    "trusted by a file": ({}, "127.0.0.1", "SSL_CERT_FILE", True),
    "trusted by a directory": ({}, "127.0.0.1", "SSL_CERT_DIR", True),
    "untrusted": ({}, "127.0.0.1", None, False),
    "right server name": ({"tls-server-name": "kubernetes"}, UNLISTED, "SSL_CERT_FILE", True),
    "wrong server name": ({"tls-server-name": "wrong.example"}, "127.0.0.1", "SSL_CERT_FILE", False),
    "explicitly verified": ({"insecure-skip-tls-verify": False}, "127.0.0.1", None, False),
    "unverified": (SKIP, "127.0.0.1", None, True),
    "unverified, at another name": (SKIP, UNLISTED, None, True),
    "unverified, with a wrong server name": (SKIP | {"tls-server-name": "wrong.example"}, "127.0.0.1", None, True),
}


def without_ca(cluster, path, fields, host="127.0.0.1"):
    document = kubeconfig.read(cluster.kubeconfig)
    document["clusters"][0]["cluster"] = {"server": cluster.server.replace("127.0.0.1", host), **fields}
    kubeconfig.write(path, document)
    return path


def kubectl_connects(path):
    command = ["kubectl", "--kubeconfig", path, "get", "--raw", "/api"]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def grpc_connects(path):
    async def ask():
        transport = GrpcTransport.from_config(config.load(path), patience_s=0, connect_timeout_s=PATIENCE_S)
        async with AsyncClient(transport) as client:
            await client.get("namespaces", "default")

    try:
        asyncio.run(ask())
    except ApiError:
        return False
    return True


def rest_connects(path):
    cluster = config.load(path)
    handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=https.tls_context(cluster))
    try:
        urllib.request.build_opener(*handlers).open(f"{cluster.server}/api").close()
    except OSError as error:
        assert isinstance(error.reason, ssl.SSLCertVerificationError)
        return False
    return True


@pytest.mark.parametrize(("fields", "host", "variable", "works"), CASES.values(), ids=CASES)
def test_clients_agree_with_kubectl(started, tmp_path, monkeypatch, fields, host, variable, works):
    (tmp_path / "trusted").mkdir()
    (tmp_path / "trusted/ca.crt").write_bytes(started._config.ca.read_bytes())
    if variable:
        monkeypatch.setenv(variable, str(tmp_path / ("trusted/ca.crt" if variable == "SSL_CERT_FILE" else "trusted")))
    monkeypatch.setenv("https_proxy", "")
    monkeypatch.setenv("HTTPS_PROXY", "")
    path = without_ca(started, tmp_path / "kubeconfig", fields, host)

    assert (kubectl_connects(path), grpc_connects(path), rest_connects(path)) == (works, works, works)


def test_the_trusted_certificate_need_not_be_a_root(started, tmp_path):
    port = int(started.server.rpartition(":")[2])
    (tmp_path / "server.crt").write_text(ssl.get_server_certificate(("127.0.0.1", port)))
    path = without_ca(started, tmp_path / "kubeconfig", {"certificate-authority": "server.crt"})

    assert (kubectl_connects(path), grpc_connects(path), rest_connects(path)) == (True, True, True)


def test_a_copy_keeps_the_way_of_verifying(started, tmp_path):
    with existing_cluster(without_ca(started, tmp_path / "kubeconfig", SKIP)) as copy:
        assert kubeconfig.read(copy.kubeconfig)["clusters"][0]["cluster"] == {"server": started.server, **SKIP}
