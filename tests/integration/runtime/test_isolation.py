"""What a pod's containers may and see, where the kernel decides: processes, system calls, users, devices, volumes of images."""

import asyncio
import json
import os
import resource
from pathlib import Path

import pytest

from steersman_common.kubelet.capabilities import DEFAULT_CAPABILITIES
from steersman_lab import images
from steersman_node.host.mounts import mount_tmpfs, unmount
from steersman_node.runtime.interface import Mount, Resources, RuntimeFailure, SandboxSpec, Security

ROOT = Path("/sys/fs/cgroup")


@pytest.mark.release
@pytest.mark.parametrize("users", ["the host's", "its own"])
async def test_containers_of_a_pod_may_share_their_processes_and_outlive_each_other(bench, containerd, users):
    bench.directory.chmod(0o700)
    sandbox = await bench.sandbox(share_pid=True, user_namespace=users == "its own")
    first, second = await asyncio.gather(
        bench.run("sleep", "111", sandbox=sandbox, container="first"),
        bench.run("sleep", "222", sandbox=sandbox, container="second"),
    )
    seen = await bench.output_of("ps", "-o", "pid,args", sandbox=sandbox, container="third")
    assert "sleep 111" in seen
    assert "sleep 222" in seen
    assert "    1 /pause" in seen
    assert {one.id for one in await bench.runtime.containers() if one.running} == {first.id, second.id}
    await bench.runtime.remove(first.id)
    inside = await bench.output_of(
        "sh", "-c", "ls /proc/1/root/ /proc/1/root/dev; ps", sandbox=sandbox, container="fourth"
    )
    assert "sleep 222" in inside
    assert "etc" not in inside, "the process that keeps the namespace shows nothing of the host"
    await (await bench.again()).runtime.start()
    assert [one.id for one in await bench.runtime.containers() if one.running] == [second.id]
    assert "sleep 222" in await bench.output_of("ps", sandbox=sandbox, container="fifth")
    for container in await bench.runtime.containers():
        await bench.runtime.remove(container.id)
    await bench.runtime.remove_sandbox(sandbox.pod_uid)
    assert containerd.ctr("tasks", "ls", "-q").stdout == ""


async def test_the_default_seccomp_profile_is_containerds(bench):
    def mode(out):
        return out.split("Seccomp:")[1].split()[0]

    assert mode(await bench.output_of("cat", "/proc/self/status")) == "0"
    default = Security(seccomp="RuntimeDefault")
    assert mode(await bench.output_of("cat", "/proc/self/status", security=default)) == "2"
    refused = await bench.output_of("unshare", "-U", "true", security=default)
    assert "Operation not permitted" in refused
    admin = Security(seccomp="RuntimeDefault", capabilities=frozenset({*DEFAULT_CAPABILITIES, "CAP_SYS_ADMIN"}))
    assert await bench.output_of("unshare", "-U", "true", security=admin) == "", (
        "what a capability is for stays allowed"
    )
    assert (
        mode(
            await bench.output_of(
                "cat", "/proc/self/status", security=Security(seccomp="RuntimeDefault", privileged=True)
            )
        )
        == "0"
    )


async def test_a_profile_of_the_node_is_found_by_its_file(bench):
    rule = {"names": ["mkdir", "mkdirat"], "action": "SCMP_ACT_ERRNO", "errnoRet": 1}
    directory = bench.directory.parent / "seccomp"
    directory.mkdir(exist_ok=True)
    (directory / "no-mkdir.json").write_text(json.dumps({"defaultAction": "SCMP_ACT_ALLOW", "syscalls": [rule]}))
    out = await bench.output_of("mkdir", "/x", security=Security(seccomp="Localhost", seccomp_file="no-mkdir.json"))
    assert "Operation not permitted" in out
    with pytest.raises(RuntimeFailure, match="cannot load seccomp profile"):
        await bench.run("true", security=Security(seccomp="Localhost", seccomp_file="none.json"))


async def test_root_of_a_pod_with_users_of_its_own_is_nobody_on_the_host(bench, registry, tmp_path):
    files = [*images.busybox_files(), images.File("/data/kept", b"from the image\n")]
    images.push(images.build([files], command=("sh",), volumes=("/data",)), registry, "library/own-users", "1")
    tmp_path.chmod(0o755)
    (tmp_path / "secret").write_text("mine\n")
    (tmp_path / "secret").chmod(0o600)
    (bench.directory / "token").mkdir()
    mount_tmpfs(bench.directory / "token")
    sandbox = await bench.sandbox(user_namespace=True, sysctls=(("kernel.msgmax", "9000"),))
    container = await bench.run(
        "sh",
        "-c",
        "cat /proc/self/uid_map /data/kept /mnt/secret; stat -c %u /bin/busybox /mnt/secret; "
        "touch /written /mnt/written /data/written; "
        "hostname other && hostname; mount -t tmpfs none /mnt 2>&1; echo up; sleep 100",
        sandbox=sandbox,
        image=await bench.image("own-users:1"),
        mounts=(Mount(str(tmp_path), "/mnt"), Mount(str(bench.directory / "token"), "/token", read_only=True)),
        security=Security(capabilities=frozenset({*DEFAULT_CAPABILITIES, "CAP_SYS_ADMIN"})),
    )
    await bench.printed(container, "up")
    lines = (await bench.text(container)).splitlines()
    assert lines[0].split() == ["0", str(sandbox.host_id), "65536"]
    assert lines[1:5] == ["from the image", "mine", "0", "0"]
    assert "other" in lines
    status = Path(f"/proc/{container.pid}/status").read_text()
    assert status.split("Uid:")[1].split()[0] == str(sandbox.host_id)
    assert (tmp_path / "written").stat().st_uid == 0, "its files are its pod's, whoever that is on the host"
    other = await bench.sandbox(user_namespace=True)
    assert other.host_id != sandbox.host_id
    assert "PING" in await bench.output_of("ping", "-c", "1", "127.0.0.1", sandbox=sandbox, container="second")
    reopen = "cat /proc/sys/kernel/msgmax >/dev/stdout 2>/dev/stderr"
    assert await bench.output_of("sh", "-c", reopen, sandbox=sandbox, container="third") == "9000\n"
    assert not list((bench.directory / "idmapped").iterdir())
    unmount(bench.directory / "token")


async def test_an_images_volumes_are_apart_from_its_layer_and_hold_what_the_image_has(bench, registry):
    files = [
        *images.busybox_files(),
        images.File("/data/sub/note", b"kept\n", 0o640),
        images.File("/data/link", link="sub"),
    ]
    image = images.build([files], command=("sh",), volumes=("/data", "/new", "/mounted/"))
    images.push(image, registry, "library/volumes", "1")
    (bench.directory / "own").mkdir()
    container = await bench.run(
        "sh",
        "-c",
        "cat /data/link/note; stat -c %a /data/sub/note; touch /data/x && "
        "echo 1 | tee /new/x >/mounted/x && echo written; touch /y; sleep 100",
        image=await bench.image("volumes:1"),
        mounts=(Mount(str(bench.directory / "own"), "/mounted"),),
        security=Security(read_only_root=True),
    )
    await bench.printed(container, "Read-only")
    await bench.printed(container, "written")  # stdout and stderr are two pipes: either may reach the log first
    assert await bench.text(container, "stdout") == "kept\n640\nwritten\n"
    assert (bench.directory / "own" / "x").exists()
    assert await bench.runtime.written_volumes(container.id) == ["/new"]  # the image's own files do not count
    home = bench.directory / "containers" / container.id
    assert sorted(path.name for path in (home / "volumes").iterdir()) == ["0", "1"]
    await bench.runtime.remove(container.id)
    while home.exists():  # it is deleted in the background: it may be large
        await asyncio.sleep(0.01)
    assert not home.exists()


async def test_a_privileged_container_has_all_devices(bench):
    out = await bench.output_of("ls", "-l", "/dev/net/tun", security=Security(privileged=True))
    assert out.startswith("c")


async def test_everybody_in_a_pod_may_ping(bench):
    out = await bench.output_of("cat", "/proc/sys/net/ipv4/ping_group_range")
    assert out.split() == ["0", "2147483647"]


async def test_a_stop_signal_may_be_one_of_the_realtime_ones(bench):
    container = await bench.run(
        "sh", "-c", "trap 'echo asked; exit' 37; echo up; while :; do sleep 0.05; done", stop_signal="SIGRTMIN+3"
    )
    await bench.printed(container, "up")
    await bench.runtime.stop(container.id, 30)
    assert await bench.text(container) == "up\nasked\n"


async def test_a_pods_cgroup_bounds_its_containers_together(bench):
    whole = Resources(cpu_request=500, cpu_limit=1000, memory_limit=64 << 20)
    sandbox = await bench.sandbox(resources=whole)
    for name in ("first", "second"):
        await bench.run("sleep", "100", sandbox=sandbox, container=name, resources=Resources(cpu_request=250))
    pod = f"{bench.cgroup}/pod{sandbox.pod_uid}"
    if (ROOT / "cgroup.controllers").exists():
        assert (ROOT / pod / "cpu.max").read_text() == "100000 100000\n"
        assert (ROOT / pod / "memory.max").read_text() == f"{64 << 20}\n"
    else:
        assert (ROOT / "cpu" / pod / "cpu.shares").read_text() == "512\n"
        assert (ROOT / "cpu" / pod / "cpu.cfs_quota_us").read_text() == "100000\n"
        assert (ROOT / "memory" / pod / "memory.limit_in_bytes").read_text() == f"{64 << 20}\n"


async def test_the_handler_of_a_runtime_class_runs_the_pods_containers(bench, monkeypatch):
    programs, used = bench.directory / "programs", bench.directory / "used"
    programs.mkdir()
    (programs / "other-runc").write_text(f'#!/bin/sh\ntouch {used}\nexec runc "$@"\n')
    (programs / "other-runc").chmod(0o755)
    monkeypatch.setenv("PATH", f"{programs}:{os.environ['PATH']}")
    assert await bench.output_of("echo", "hi", sandbox=await bench.sandbox(runtime="other-runc")) == "hi\n"
    assert used.exists()
    with pytest.raises(RuntimeFailure, match='no runtime for "kata" is configured'):
        await bench.sandbox(runtime="kata")


@pytest.mark.parametrize("user_namespace", [False, True])
async def test_a_sysctl_that_the_kernel_refuses_fails_every_attempt(bench, user_namespace):
    spec = SandboxSpec(
        bench.entropy.uid(), "pod", user_namespace=user_namespace, sysctls=(("net.ipv4.ip_forward", "x"),)
    )
    bench.sandboxes.append(spec.pod_uid)
    for _ in range(2):
        with pytest.raises(RuntimeFailure, match="ip_forward to 'x'"):
            await bench.runtime.create_sandbox(spec)


async def test_a_container_gets_its_limit_on_open_files_as_far_as_the_host_allows(bench):
    show = ("sh", "-c", "ulimit -Sn; ulimit -Hn")
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    assert (await bench.output_of(*show, open_files=2000)).split() == ["2000"] * 2
    assert (await bench.output_of(*show, open_files=1 << 31)).split() == [str(hard)] * 2
