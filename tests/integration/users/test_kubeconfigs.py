"""`steer` and the SDK with a kubeconfig. Where kubectl has an answer, it must be the same."""

from __future__ import annotations

import asyncio
import base64
import json
import sys
from pathlib import Path
from typing import Any

import grpc.aio
import pytest
import yaml

from steersman import AsyncClient, config
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import objects_pb2, streams_pb2

V1 = "client.authentication.k8s.io/v1"
# Prints the ExecCredential whose status is in a file, and logs what it was told.
PLUGIN = f"""#!{sys.executable} -S
import os, sys
here = os.path.dirname(sys.argv[0])
open(here + "/calls", "a").write(os.environ["KUBERNETES_EXEC_INFO"].strip() + "\\n")
print('{{"apiVersion": "{V1}", "kind": "ExecCredential", "status": %s}}' % open(here + "/" + os.environ["STATUS"]).read())
"""
EXEC = {
    "apiVersion": V1,
    "command": "./plugin",
    "interactiveMode": "Never",
    "env": [{"name": "STATUS", "value": "status.json"}],
    "provideClusterInfo": True,
}
CERTIFICATE = {"client-certificate": "alice.crt", "client-key": "alice.key"}


@pytest.fixture
def home(site: Any, tmp_path: Path) -> Path:
    """A directory with the files that the kubeconfigs name. It is not the working directory."""
    for file in ("ca/ca.crt", "alice.crt", "alice.key", "admin.crt", "admin.key"):
        (tmp_path / Path(file).name).write_bytes((site.folder / file).read_bytes())
    (tmp_path / "token").write_text("ted-token\n")
    (tmp_path / "plugin").write_text(PLUGIN)
    (tmp_path / "plugin").chmod(0o755)
    (tmp_path / "status.json").write_text('{"token": "tina-token"}')
    pair = {"clientCertificateData": "alice.crt", "clientKeyData": "alice.key"}
    (tmp_path / "pair.json").write_text(json.dumps({key: (tmp_path / file).read_text() for key, file in pair.items()}))
    return tmp_path


def written(site: Any, home: Path, user: dict[str, Any], **cluster: Any) -> Path:
    document = {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {"name": "c", "cluster": {"server": site.rest(1).base, "certificate-authority": "ca.crt"} | cluster}
        ],
        "users": [{"name": "u", "user": user}],
        "contexts": [{"name": "x", "context": {"cluster": "c", "user": "u", "namespace": "shop"}}],
        "current-context": "x",
    }
    (home / "kubeconfig").write_text(yaml.safe_dump(document))
    return home / "kubeconfig"


async def kubectl_user(*words: Any) -> str:
    process = await asyncio.create_subprocess_exec(
        "kubectl", *map(str, words), "auth", "whoami", "-o", "json", stdout=asyncio.subprocess.PIPE
    )
    return json.loads((await process.communicate())[0])["status"]["userInfo"]["username"]


async def steer_user(steer: Any, *words: Any) -> str:
    return json.loads((await steer(*words, "auth", "whoami", "-o", "json")).out)["status"]["userInfo"]["username"]


async def sdk_user(client: AsyncClient) -> str:
    review = await client.create({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"})
    return review["status"]["userInfo"]["username"]


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("user", "name"),
    [
        ({"token": "tina-token"}, "tina"),
        ({"tokenFile": "token"}, "ted"),
        ({"tokenFile": "token", "token": "tina-token"}, "ted"),
        (CERTIFICATE, "alice"),
        (CERTIFICATE | {"token": "tina-token"}, "alice"),
        ({"exec": EXEC}, "tina"),
        ({"exec": EXEC | {"env": [{"name": "STATUS", "value": "pair.json"}]}}, "alice"),
        ({"exec": EXEC, "token": "ted-token"}, "ted"),
        ({"client-certificate": "admin.crt", "client-key": "admin.key", "as": "zoe", "as-groups": ["qa"]}, "zoe"),
    ],
)
async def test_steer_is_the_same_user_as_kubectl(site: Any, steer: Any, home: Path, user: Any, name: str) -> None:
    flags = "--kubeconfig", written(site, home, user)
    assert (await steer_user(steer, *flags), await kubectl_user(*flags)) == (name, name)
    if (home / "calls").exists():
        from_steer, from_kubectl = map(json.loads, (home / "calls").read_text().splitlines())
        assert from_steer == from_kubectl


async def test_contexts_come_from_several_files_and_the_first_definition_wins(
    site: Any, steer: Any, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    first = home / "other" / "config"
    first.parent.mkdir()
    users = [{"name": "u", "user": {"token": "ted-token"}}]
    first.write_text(json.dumps({"apiVersion": "v1", "kind": "Config", "users": users}))
    monkeypatch.setenv("KUBECONFIG", f"{first}:{home}/missing:{written(site, home, {'token': 'tina-token'})}")
    assert (await steer_user(steer, "--context", "x"), await kubectl_user("--context", "x")) == ("ted", "ted")
    assert 'context "y" does not exist (contexts: x)' in (await steer("get", "pods", "--context=y", code=1)).err


async def test_the_kubeconfig_of_a_new_user_works_until_it_is_revoked(steer: Any, tmp_path: Path) -> None:
    flags = "--kubeconfig", tmp_path / "hana"
    await steer("user", "add", "hana", "-n", "shop", "--role", "edit", "--file", flags[1])
    assert await kubectl_user(*flags) == "hana"
    await steer(*flags, "create", "configmap", "by-hana")
    await steer("-n", "shop", "get", "configmap", "by-hana")
    await steer("user", "revoke", "hana")
    assert "was revoked" in (await steer(*flags, "get", "configmaps", code=1)).err


async def test_a_token_reaches_the_image_registry(site: Any, steer: Any, home: Path) -> None:
    await steer("user", "add", "ted", "--role", "cluster-admin", "--cluster-wide", "--no-certificate")
    await site.everywhere("", 200, "/api/v1/nodes", Authorization="Bearer ted-token")
    await steer("--kubeconfig", written(site, home, {"tokenFile": "token"}), "image", "list")


@pytest.mark.parametrize(
    "status", [{"token": "ted-token", "expirationTimestamp": "2020-01-01T01:00:00+01:00"}, {"token": "stale"}]
)
async def test_the_sdk_runs_the_plugin_again_for_an_expired_or_refused_token(
    site: Any, home: Path, status: Any
) -> None:
    (home / "status.json").write_text(json.dumps(status))
    async with AsyncClient.connect(path=written(site, home, {"exec": EXEC})) as client:
        (home / "status.json").write_text('{"token": "tina-token", "expirationTimestamp": "2999-01-01T00:00:00Z"}')
        assert await asyncio.gather(*(sdk_user(client) for _ in range(5))) == ["tina"] * 5
    assert len((home / "calls").read_text().splitlines()) == 2


async def test_a_bidirectional_stream_also_gets_a_new_token(site: Any, home: Path) -> None:
    (home / "status.json").write_text('{"token": "stale"}')
    async with AsyncClient.connect(path=written(site, home, {"exec": EXEC})) as client:
        (home / "status.json").write_text('{"token": "tina-token"}')
        stream = client.transport.duplex("Streams", "Exec")
        await stream.send(streams_pb2.StreamFrame())
        with pytest.raises(ApiError) as refused:
            await stream.receive()
    assert refused.value.reason == "BadRequest"  # for the empty frame, after the token was accepted


def id_token(expires: int) -> dict[str, Any]:
    claims = base64.urlsafe_b64encode(json.dumps({"exp": expires}).encode()).decode().rstrip("=")
    return {"auth-provider": {"name": "oidc", "config": {"id-token": f"e30.{claims}.c2ln"}}}


@pytest.mark.parametrize(
    ("user", "cluster", "problem"),
    [
        ({"token": "wrong"}, {}, "Unauthorized"),
        ({"token": "a\nb"}, {}, "line break"),
        ({}, {}, "has no client certificate, token or exec plug-in"),
        ({"tokenFile": "missing"}, {}, "cannot read the token file"),
        ({"client-certificate": "alice.crt"}, {}, "needs both"),
        ({"exec": EXEC | {"command": "no-such-plugin", "installHint": "Ask IT"}}, {}, "Ask IT"),
        ({"exec": EXEC | {"command": "false"}}, {}, "failed with exit code 1"),
        ({"exec": EXEC | {"command": "true"}}, {}, "did not print a valid ExecCredential"),
        ({"exec": EXEC | {"apiVersion": f"{V1}beta1"}}, {}, f"but returned {V1}"),
        ({"exec": "plugin"}, {}, "not a valid kubeconfig"),
        (id_token(1), {}, "has expired"),
        (CERTIFICATE, {"insecure-skip-tls-verify": True}, "with the insecure flag is not allowed"),
        (CERTIFICATE, {"server": "127.0.0.1:6443"}, "must be a URL"),
    ],
)
async def test_unusable_kubeconfigs_are_explained(
    site: Any, steer: Any, home: Path, user: Any, cluster: Any, problem: str
) -> None:
    assert problem in (await steer("--kubeconfig", written(site, home, user, **cluster), "get", "pods", code=1)).err


async def test_only_the_rest_port_accepts_a_token_alone_and_only_for_users_services(site: Any) -> None:
    trust = credentials(site.folder / "ca" / "ca.crt", None, None)
    config, token = site.members[0].config, [("authorization", "Bearer tina-token")]
    for address, metadata, reason in (
        (config.rest_listen, [], "Unauthorized"),
        (config.rest_listen, [("steersman-user", "admin"), ("steersman-group", "system:masters")], "Unauthorized"),
        (config.grpc_listen, token, "ServiceUnavailable"),
    ):
        async with AsyncClient(GrpcTransport([address], trust, metadata=metadata, patience_s=0)) as client:
            with pytest.raises(ApiError) as refused:
                await client.transport.unary("Objects", "Kinds", objects_pb2.KindsRequest(), idempotent=False)
            assert refused.value.reason == reason
    async with grpc.aio.secure_channel(config.rest_listen, trust) as channel:
        with pytest.raises(grpc.aio.AioRpcError) as missing:
            await channel.unary_unary("/steersman.v1.NodeGateway/Renew")(b"", metadata=token)
        assert missing.value.code() is grpc.StatusCode.UNIMPLEMENTED


@pytest.fixture
async def in_pod(site: Any, home: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Make `home` both the service account's directory and the user's home."""
    (home / "namespace").write_text("team")
    monkeypatch.setattr(config, "_SERVICE_ACCOUNT", home)
    monkeypatch.setenv("HOME", str(home))
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "127.0.0.1")
    monkeypatch.setenv("KUBERNETES_SERVICE_PORT", str(site.rest(1).port))
    for name in ("STEERSMAN_CONFIG", "KUBECONFIG"):
        monkeypatch.delenv(name, raising=False)


@pytest.mark.usefixtures("in_pod")
async def test_a_pod_uses_its_service_account_and_follows_rotation(home: Path) -> None:
    (home / "token").write_text("expired")
    async with AsyncClient.connect() as client:
        with pytest.raises(ApiError, match="Unauthorized"):
            await sdk_user(client)
        (home / "token").write_text("tina-token")
        assert (await sdk_user(client), client.namespace) == ("tina", "team")


@pytest.mark.usefixtures("in_pod")
async def test_the_first_configuration_that_is_present_decides(
    caplog: pytest.LogCaptureFixture, site: Any, home: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (home / "token").unlink()
    with pytest.raises(config.ConfigError, match="automountServiceAccountToken"):
        config.discover()
    (home / ".kube").mkdir()
    kubeconfig = written(site, home / ".kube", {"token": "t"}).rename(home / ".kube" / "config")
    assert config.discover().name == "x"
    (home / "token").write_text("t")
    monkeypatch.setenv("KUBERNETES_SERVICE_HOST", "::1")
    assert config.discover().server.startswith("https://[::1]:")
    assert config.discover("x").name == "x"
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig))
    config.save(config.ClusterConfig("lab", ("127.0.0.1:1",), home, home, home))
    assert config.discover().name == "lab"
    config.forget("lab")
    assert config.discover().name == "x"
    assert caplog.text.count("using the context 'x'") == 1
    for variable in ("KUBECONFIG", "STEERSMAN_CONFIG"):
        monkeypatch.setenv(variable, str(home / f"missing-{variable}"))
        with pytest.raises(config.ConfigError, match=f"missing-{variable}"):
            config.discover()
