"""The rules for what a container gets, as the runtime receives them."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from steersman.types import Secret
from steersman_node.runtime.oci import spec as oci
from steersman_node.runtime.oci.users import User

pytestmark = pytest.mark.usefixtures("fake_mounts")

MAIN = {"name": "main", "image": "busybox", "imagePullPolicy": "IfNotPresent"}
MIB = 1 << 20


async def start(node: Any, document: Any, **image: Any) -> Any:
    """Start a pod, and return its container's OCI spec, or None if it did not start."""
    name = "docker.io/library/busybox:latest"
    node.runtime.registry[name] = replace(node.runtime.registry[name], **image)
    await node.start(document)
    specs = list(node.runtime.specs.values())
    return oci.build(specs[0], "id", User(), oci.HostLimits()) if specs else None


def mounts_of(spec: Any) -> dict[str, Any]:
    return {mount["destination"]: mount for mount in spec["mounts"]}


@pytest.mark.parametrize(("env", "expected"), [([], "0.0.0.0"), ([{"name": "HOSTNAME", "value": "own"}], "own")])
async def test_an_images_hostname_variable_wins_over_the_pods_name(
    node: Any, pod: Any, env: Any, expected: str
) -> None:
    spec = await start(node, pod(containers=[MAIN | {"env": env}]), env=("HOSTNAME=0.0.0.0",))
    assert f"HOSTNAME={expected}" in spec["process"]["env"]


@pytest.mark.parametrize(
    ("entrypoint", "fields", "argv"),
    [
        (("/entry",), {}, ["/entry", "default"]),
        (("/entry",), {"args": ["a"]}, ["/entry", "a"]),
        (("/entry",), {"command": ["/cmd"]}, ["/cmd"]),
        (("/entry",), {"command": ["/cmd"], "args": ["a"]}, ["/cmd", "a"]),
        (("",), {}, ["default"]),
    ],
)
async def test_command_and_args_join_the_images(node: Any, pod: Any, entrypoint: Any, fields: Any, argv: Any) -> None:
    spec = await start(node, pod(containers=[MAIN | fields]), entrypoint=entrypoint, command=("default",))
    assert spec["process"]["args"] == argv


@pytest.mark.parametrize(
    ("image", "context", "reason", "message"),
    [
        ({"command": ()}, {}, "CreateContainerError", "no command specified"),
        ({"user": ""}, {"runAsNonRoot": True}, "CreateContainerConfigError", "image will run as root"),
        ({"user": "00:1"}, {"runAsNonRoot": True}, "CreateContainerConfigError", "image will run as root"),
        ({"user": "www"}, {"runAsNonRoot": True}, "CreateContainerConfigError", "non-numeric user (www)"),
        ({"user": "4294967295"}, {"runAsNonRoot": True}, "CreateContainerConfigError", "invalid user id"),
        ({"user": "4294967295"}, {}, "CreateContainerError", "uid out of range"),
        ({"user": "2147483648"}, {}, "CreateContainerError", "uid out of range"),
        ({"user": "1:4294967296"}, {}, "CreateContainerError", "gid out of range"),
    ],
)
async def test_a_container_waits_if_its_image_does_not_suit_it(
    node: Any, pod: Any, image: Any, context: Any, reason: str, message: str
) -> None:
    assert await start(node, pod(containers=[MAIN | {"securityContext": context}]), **image) is None
    (worker,) = node.workers.values()
    waiting = worker.status()["containerStatuses"][0]["state"]["waiting"]
    assert waiting["reason"] == reason
    assert message in waiting["message"]


@pytest.mark.parametrize(
    ("add", "drop", "count"),
    [
        (["ALL"], ["ALL"], 0),
        (["ALL", "KILL"], ["all"], 1),
        (["ALL"], ["KILL"], 40),
        (["KILL"], ["ALL", "KILL"], 0),
        (["CAP_NET_ADMIN", "sys_time"], ["ALL"], 2),
    ],
)
async def test_capabilities_are_added_and_dropped_in_containerds_order(
    node: Any, pod: Any, add: Any, drop: Any, count: int
) -> None:
    container = MAIN | {"securityContext": {"capabilities": {"add": add, "drop": drop}}}
    spec = await start(node, pod(containers=[container]))
    assert len(spec["process"]["capabilities"]["bounding"]) == count


async def test_an_unknown_capability_gives_only_a_warning(node: Any, pod: Any) -> None:
    assert await start(node, pod(containers=[MAIN | {"securityContext": {"capabilities": {"add": ["FLY"]}}}]))
    assert "Ignoring FLY" in node.messages("UnknownCapability")[0]


async def test_an_empty_variable_in_a_sub_path_is_refused(node: Any, pod: Any) -> None:
    mount = {"name": "v", "mountPath": "/data", "subPathExpr": "$(TENANT)"}
    container = MAIN | {"env": [{"name": "TENANT"}], "volumeMounts": [mount]}
    spec = await start(node, pod(containers=[container], volumes=[{"name": "v", "emptyDir": {}}]))
    assert spec is None
    assert "TENANT" in node.messages("Failed")[0]


async def test_a_read_only_root_includes_the_etc_files_but_hosts(node: Any, pod: Any) -> None:
    container = MAIN | {"securityContext": {"readOnlyRootFilesystem": True}}
    mounts = mounts_of(await start(node, pod(containers=[container])))
    assert [mounts[f"/etc/{name}"]["options"][-1] for name in ("hosts", "resolv.conf", "hostname")] == [
        "rw",
        "ro",
        "ro",
    ]


async def test_a_container_does_not_inherit_containerds_limit_on_open_files(node: Any, pod: Any) -> None:
    spec = await start(node, pod())
    assert spec["process"]["rlimits"] == [{"type": "RLIMIT_NOFILE", "soft": 1048576, "hard": 1048576}]


async def test_a_cpu_request_of_zero_gets_the_fewest_shares(node: Any, pod: Any) -> None:
    container = MAIN | {"resources": {"requests": {"cpu": "0"}, "limits": {"cpu": "1"}}}
    assert (await start(node, pod(containers=[container])))["linux"]["resources"]["cpu"]["shares"] == 2


async def test_resolv_conf_is_cut_to_its_limits_with_a_warning(node: Any, pod: Any) -> None:
    config = {"nameservers": ["192.0.2.1", "192.0.2.2", "192.0.2.3"], "options": [{"name": "rotate", "value": ""}]}
    mounts = mounts_of(await start(node, pod(dnsConfig=config)))
    assert Path(mounts["/etc/resolv.conf"]["source"]).read_text().endswith("192.0.2.2\noptions ndots:5 rotate\n")
    assert node.messages("DNSConfigForming")[0].endswith("line is: 10.96.0.10 192.0.2.1 192.0.2.2")


async def test_a_missing_pull_secret_gives_a_warning(node: Any, pod: Any) -> None:
    assert await start(node, pod(imagePullSecrets=[{"name": "login"}]))
    assert "(login)" in node.messages("FailedToRetrieveImagePullSecret")[0]


def with_volume(pod: Any, source: Any, *, container: Any = None, **spec: Any) -> Any:
    main = MAIN | {"volumeMounts": [{"name": "v", "mountPath": "data/./"}]} | (container or {})
    return pod(containers=[main], volumes=[{"name": "v", **source}], **spec)


async def test_directory_or_create_refuses_a_file(node: Any, pod: Any, tmp_path: Path) -> None:
    (tmp_path / "file").touch()
    source = {"hostPath": {"path": str(tmp_path / "file"), "type": "DirectoryOrCreate"}}
    assert await start(node, with_volume(pod, source)) is None


@pytest.mark.parametrize(
    ("size_limit", "memory", "options"),
    [
        (None, None, f"size={8192 * MIB},noswap"),
        ("64Mi", "32Mi", f"size={32 * MIB},noswap"),
        ("16Mi", "32Mi", f"size={16 * MIB},noswap"),
    ],
)
async def test_a_memory_volume_is_no_larger_than_its_pod(
    node: Any, pod: Any, fake_mounts: Any, size_limit: Any, memory: Any, options: str
) -> None:
    calls = []
    fake_mounts.mount = lambda _source, _target, _kind, flags, data: calls.append((flags, data)) or 0
    source = {"emptyDir": {"medium": "Memory", "sizeLimit": size_limit} if size_limit else {"medium": "Memory"}}
    limits = {"resources": {"limits": {"memory": memory}}} if memory else {}
    await start(node, with_volume(pod, source, container=limits))
    assert calls == [(0, options.encode())]


async def test_downward_api_files_are_in_memory_and_quoted_as_in_go(node: Any, pod: Any, fake_mounts: Any) -> None:
    source = {"downwardAPI": {"items": [{"path": "./a//b", "fieldRef": {"fieldPath": "metadata.annotations"}}]}}
    document = with_volume(pod, source, metadata={"annotations": {"key": 'é\t\x1b\u00a0"'}})
    directory = Path(mounts_of(await start(node, document))["/data"]["source"])
    assert directory in fake_mounts.points
    assert directory.stat().st_mode & 0o7777 == 0o1777
    assert (directory / "a/b").read_text() == r'key="é\t\x1b\u00a0\""'


async def test_a_sub_path_of_a_secret_stays_in_memory(node: Any, pod: Any, fake_mounts: Any) -> None:
    node.add(Secret.from_dict({"metadata": {"name": "login", "namespace": "default"}, "data": {"key": "eA=="}}))
    container = {"volumeMounts": [{"name": "v", "mountPath": "/key", "subPath": "key"}]}
    document = with_volume(pod, {"secret": {"secretName": "login", "defaultMode": 0o400}}, container=container)
    file = Path(mounts_of(await start(node, document))["/key"]["source"])
    assert (file.read_text(), file.stat().st_mode & 0o777) == ("x", 0o400)
    assert file.parent in fake_mounts.points


async def test_a_missing_sub_path_gets_the_mode_of_its_volume(node: Any, pod: Any) -> None:
    container = {"volumeMounts": [{"name": "v", "mountPath": "/missing", "subPath": "missing"}]}
    document = with_volume(pod, {"configMap": {"name": "none", "optional": True}}, container=container)
    directory = Path(mounts_of(await start(node, document))["/missing"]["source"])
    assert directory.stat().st_mode & 0o7777 == 0o777
