from dataclasses import replace

import pytest

from steersman_common.kubelet.capabilities import ALL_CAPABILITIES
from steersman_node.runtime.containers import signals
from steersman_node.runtime.interface import (
    ContainerKey,
    ContainerSpec,
    Image,
    Mount,
    Resources,
    Sandbox,
    Security,
)
from steersman_node.runtime.oci import spec as oci
from steersman_node.runtime.oci.users import User

IMAGE = Image("docker.io/library/x:1", "sha256:1", "sha256:2", 1, ("/entry",), ("default",), ("PATH=/img", "A=image"))
SPEC = ContainerSpec(
    key=ContainerKey("uid-1", "default", "pod-1", "main"),
    image=IMAGE,
    sandbox=Sandbox("uid-1", "/s/net", "/s/ipc", "/s/uts", "/s/shm"),
    hostname="pod-1",
    log_path="/logs/0.log",
)
HOST = oci.HostLimits("parent", frozenset(ALL_CAPABILITIES) - {"CAP_SYS_RESOURCE"}, 0)


ROOT = User()


def build(user=ROOT, **changes):
    return oci.build(replace(SPEC, **changes), "c1", user, HOST)


def test_the_specs_variables_override_the_defaults():
    env = build(env=(("A", "1"), ("HOME", "/elsewhere")))["process"]["env"]
    assert set(env) == {f"PATH={oci.DEFAULT_PATH}", "HOSTNAME=pod-1", "HOME=/elsewhere", "A=1"}


def test_the_sandbox_is_joined_and_mount_and_pid_are_its_own():
    namespaces = build()["linux"]["namespaces"]
    assert {n["type"]: n.get("path") for n in namespaces} == {
        "mount": None,
        "pid": None,
        "network": "/s/net",
        "ipc": "/s/ipc",
        "uts": "/s/uts",
    }


def test_a_pod_on_the_host_joins_nothing_and_sets_no_hostname():
    spec = build(sandbox=Sandbox("uid-1", "", "", "", "/dev/shm", host_pid=True))
    assert [n["type"] for n in spec["linux"]["namespaces"]] == ["mount"]
    assert spec["hostname"] == ""


def test_capabilities_are_limited_to_those_that_the_host_can_grant():
    security = Security(capabilities=frozenset({"CAP_NET_ADMIN", "CAP_SYS_RESOURCE"}))
    assert build(security=security)["process"]["capabilities"]["bounding"] == ["CAP_NET_ADMIN"]


def test_a_user_other_than_root_may_keep_file_capabilities_but_inherits_none():
    security = Security(capabilities=frozenset({"CAP_KILL"}))
    capabilities = build(user=User(33, 33), security=security)["process"]["capabilities"]
    assert capabilities == {"bounding": ["CAP_KILL"], "effective": ["CAP_KILL"], "permitted": ["CAP_KILL"]}


def test_a_volume_at_dev_replaces_the_default_mounts_there_but_not_the_pods_shared_memory():
    mounts = build(mounts=(Mount("/host/dev", "/dev"),))["mounts"]
    assert [mount["source"] for mount in mounts if mount["destination"].startswith("/dev")] == ["/host/dev", "/s/shm"]


def test_an_oom_score_below_the_agents_own_is_raised_to_it():
    assert build(resources=Resources(oom_score_adj=-997))["process"]["oomScoreAdj"] == 0
    assert build(resources=Resources(oom_score_adj=500))["process"]["oomScoreAdj"] == 500


def test_resources_become_shares_quota_and_limit():
    resources = build(resources=Resources(cpu_request=250, cpu_limit=1500, memory_limit=1 << 20))["linux"]["resources"]
    assert resources["cpu"] == {"shares": 256, "period": 100_000, "quota": 150_000}
    assert resources["memory"] == {"limit": 1 << 20}
    assert build()["linux"]["resources"]["cpu"] == {"shares": 2}
    assert build(resources=Resources(cpu_limit=500))["linux"]["resources"]["cpu"]["shares"] == 512


def test_outer_mounts_come_before_inner_ones():
    mounts = (Mount("/b", "/data/inner", read_only=True), Mount("/a", "/data"))
    binds = [m for m in build(mounts=mounts)["mounts"] if m["source"] in ("/a", "/b")]
    assert [m["destination"] for m in binds] == ["/data", "/data/inner"]
    assert [m["options"][-1] for m in binds] == ["rw", "ro"]


def test_the_seccomp_filter_and_the_user_namespace_are_as_specified():
    sandbox = replace(SPEC.sandbox, userns="/s/user", host_id=70000)
    linux = oci.build(
        replace(SPEC, sandbox=sandbox), "c1", ROOT, HOST, seccomp={"defaultAction": "x"}, pid_namespace_of=9
    )
    assert linux["linux"]["seccomp"] == {"defaultAction": "x"}
    assert {"type": "user", "path": "/s/user"} in linux["linux"]["namespaces"]
    assert {"type": "pid", "path": "/proc/9/ns/pid"} in linux["linux"]["namespaces"]
    assert linux["linux"]["uidMappings"] == [{"containerID": 0, "hostID": 70000, "size": 65536}]
    assert "maskedPaths" not in build(security=Security(unmasked_proc=True))["linux"]


def test_mounts_keep_their_flags_and_what_is_below_may_be_read_only_too():
    token = Mount(
        "/t", "/token", read_only=True, recursive_read_only=True, flags=("nosuid",), propagation="HostToContainer"
    )
    linux = build(mounts=(token,))
    assert ["rbind", "rslave", "nosuid", "rro"] in [mount["options"] for mount in linux["mounts"]]


@pytest.mark.parametrize(
    ("name", "number"),
    [("", 15), ("SIGQUIT", 3), ("quit", 3), ("9", 9), ("SIGRTMIN+3", 37), ("RTMAX-1", 63), ("SIGNOTHING", 15)],
)
def test_stop_signals_are_read_by_name_and_number(name, number):
    assert signals.number_of(name) == number


def test_privileged_lifts_masks_and_the_device_filter():
    linux = build(security=Security(privileged=True))["linux"]
    assert "maskedPaths" not in linux
    assert linux["resources"]["devices"] == [{"allow": True, "access": "rwm"}]
    assert build()["linux"]["maskedPaths"]


def test_the_kubelets_paths_are_masked_including_those_of_each_cpu(tmp_path, monkeypatch):
    for directory in ("cpu0/thermal_throttle", "cpu1/cache", "cpu12/thermal_throttle", "cpufreq/thermal_throttle"):
        (tmp_path / directory).mkdir(parents=True)
    monkeypatch.setattr(oci, "CPU_DIRECTORY", tmp_path)
    masked = oci.build(SPEC, "c1", ROOT, oci.read_host_limits("parent"))["linux"]["maskedPaths"]
    assert {"/proc/interrupts", "/proc/kcore", "/sys/devices/virtual/powercap"} <= set(masked)
    assert [path for path in masked if "thermal" in path] == [f"{tmp_path}/cpu{n}/thermal_throttle" for n in (0, 12)]


def test_the_cgroup_is_below_the_pods():
    assert build()["linux"]["cgroupsPath"] == "/parent/poduid-1/c1"


def test_ids_begin_with_what_identifies_their_attempt():
    assert SPEC.key.stem == replace(SPEC.key, pod="renamed").stem
    assert SPEC.key.stem != replace(SPEC.key, attempt=1).stem
    assert len(SPEC.key.stem) == 40


def test_a_repository_is_distinguished_from_a_registrys_port():
    assert replace(IMAGE, name="r:5000/a/b:1").repo_digest == "r:5000/a/b@sha256:2"
    assert replace(IMAGE, name=f"r/a@{'sha256:9'}").repo_digest == "r/a@sha256:2"
