"""The agent's calls of a driver, over real sockets, with real mounts."""

from __future__ import annotations

import asyncio
import tempfile
import threading
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import grpc
import msgspec
import pytest

from steersman.types import Pod
from steersman.types.core import Container, Secret, VolumeMount
from steersman.types.storage import CSIDriver, PersistentVolumeClaim, VolumeAttachment
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_common.process.cancellation import cancel_all
from steersman_common.volumes.csi import attachment_name
from steersman_node.host import mounts
from steersman_node.host.isolation import in_thread
from steersman_node.plugins.watcher import PluginWatcher
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.csi.driver import Capability, Drivers, query_driver, with_current_limit
from steersman_node.volumes.csi.manager import CSIManager
from steersman_node.volumes.csi.plugin import CSIPlugin
from steersman_node.volumes.csi.records import Records
from steersman_node.volumes.csi.registration import Registration
from steersman_node.volumes.csi.teardown import Unstager
from steersman_node.volumes.interface import AttachLimitExceeded, VolumeError, VolumeWaits
from steersman_node.volumes.pods.volumes import Volumes
from tests.support.csi_driver import EVERYTHING, Driver, Trouble
from tests.support.patience import PATIENCE_S, until

NAME = "files.example.com"


class Node:
    """The agent's volumes, and one driver."""

    def __init__(self, root: Path, **driver: Any) -> None:
        self.root = root
        self.driver = Driver(NAME, root / "data", **driver)
        self.driver.serve(root / "csi.sock")
        self.drivers = Drivers()
        self.agent = Mock(node="node-1", token=lambda _pod, audience, _seconds: (f"for {audience}", "2026"))
        self.around = Surroundings(
            csi_drivers={NAME: CSIDriver.from_dict({"metadata": {"name": NAME}, "spec": {"attachRequired": False}})}
        )
        self.restart()

    def restart(self, timeout_s: float = PATIENCE_S, boot: str = "one") -> None:
        """Another agent takes over what this one wrote down."""
        self.drivers.add("socket", replace(query_driver(NAME, self.root / "csi.sock"), timeout_s=timeout_s))
        self.records = Records(self.root / "records", boot)
        self.plugin = CSIPlugin(self.root / "kubelet", self.drivers, self.records, self.agent)
        self.volumes = Volumes(self.root / "pods", [self.plugin])

    def tear_down(self, uid: str) -> None:
        """Tear down a pod's volumes, and then unstage the unused ones."""
        self.volumes.tear_down(uid)
        for key in self.records.unused():
            self.plugin.teardown.unstage(key)

    def set_driver(self, **driver: Any) -> None:
        """Change the CSIDriver."""
        spec = {"attachRequired": False, **driver}
        held = CSIDriver.from_dict({"metadata": {"name": NAME}, "spec": spec})
        self.around = replace(self.around, csi_drivers={NAME: held})

    def claim(self, name: str = "data", *, size: str = "1Gi", **spec: Any) -> None:
        """A claim and its volume."""
        source = {
            "driver": NAME,
            "volumeHandle": f"handle-{name}",
            "volumeAttributes": {"kind": "test"},
            **spec.pop("csi", {}),
        }
        claim = {"metadata": {"namespace": "default", "name": name, "uid": name}, "spec": {"volumeName": f"pv-{name}"}}
        pending = [{"type": "FileSystemResizePending", "status": "True"}]
        claim["status"] = {"capacity": {"storage": "1Gi"}, "conditions": pending if size != "1Gi" else []}
        held = {"namespace": "default", "name": name, "uid": name}
        volume = {
            "capacity": {"storage": size},
            "accessModes": ["ReadWriteOnce"],
            "claimRef": held,
            "csi": source,
            **spec,
        }
        self.around = replace(
            self.around,
            claims={**self.around.claims, f"default/{name}": PersistentVolumeClaim.from_dict(claim)},
            persistent_volumes={
                **self.around.persistent_volumes,
                f"pv-{name}": PersistentVolume.from_dict({"metadata": {"name": f"pv-{name}"}, "spec": volume}),
            },
        )

    def path(self, pod: Pod) -> Path:
        return self.volumes.path(pod, pod.spec.volumes[0])


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Callable[..., Node]]:
    made: list[Node] = []

    def make(**driver: Any) -> Node:
        made.append(Node(tmp_path, **driver))
        return made[-1]

    yield make
    for one in made:
        one.driver.stop()
    for point in mounts.mounts_below(tmp_path):
        mounts.unmount(point)


def user(name: str, volume: dict[str, Any] | None = None, **spec: Any) -> Pod:
    source = volume or {"persistentVolumeClaim": {"claimName": "data"}}
    document = {"volumes": [{"name": "v", **source}], "containers": [{"name": "c"}], "serviceAccountName": "sa", **spec}
    return Pod.from_dict({"metadata": {"namespace": "default", "name": name, "uid": f"uid-{name}"}, "spec": document})


def test_a_volume_is_staged_once_and_published_for_each_pod_and_all_of_it_undone(node: Any) -> None:
    one = node()
    one.claim(mountOptions=["noatime"], csi={"fsType": "ext4"})
    first, second = user("first"), user("second")
    one.volumes.set_up(first, one.around)
    (one.path(first) / "row").write_text("kept")
    one.volumes.set_up(second, one.around)
    one.volumes.set_up(first, one.around)  # as when something else of the pod had failed
    assert (one.path(second) / "row").read_text() == "kept"
    assert one.path(first) == one.root / "kubelet/pods/uid-first/volumes/kubernetes.io~csi/pv-data/mount"
    staged, published = one.driver.last("NodeStageVolume"), one.driver.last("NodePublishVolume")
    assert staged.staging_target_path == published.staging_target_path
    assert staged.staging_target_path.startswith(f"{one.root}/kubelet/plugins/kubernetes.io/csi/{NAME}/")
    assert staged.volume_capability.mount.fs_type == "ext4"
    assert staged.volume_capability.mount.mount_flags == ["noatime"]
    assert staged.volume_context == {"kind": "test"}
    one.tear_down(first.uid)
    one.tear_down(second.uid)
    assert one.driver.methods == [
        "NodeStage",
        "NodePublish",
        "NodePublish",
        "NodeUnpublish",
        "NodeUnpublish",
        "NodeUnstage",
    ]
    assert mounts.mounts_below(one.root / "kubelet") == []
    assert [
        path for path in (one.root / "kubelet").rglob("*") if "uid-" in path.name or path.name == "globalmount"
    ] == []
    third = user("third")
    one.volumes.set_up(third, one.around)
    assert (one.path(third) / "row").read_text() == "kept"


def test_a_driver_that_does_not_stage_is_not_asked_to(node: Any) -> None:
    one = node(capabilities=())
    one.claim()
    pod = user("pod")
    one.volumes.set_up(pod, one.around)
    one.tear_down(pod.uid)
    assert one.driver.methods == ["NodePublish", "NodeUnpublish"]
    assert one.driver.last("NodePublishVolume").staging_target_path == ""


def test_what_a_driver_refuses_leaves_nothing_behind_and_what_it_does_not_answer_is_undone(node: Any) -> None:
    one = node()
    one.claim()
    pod = user("pod")
    one.driver.trouble["NodeStageVolume"].append(Trouble(grpc.StatusCode.INTERNAL))
    with pytest.raises(VolumeError, match=r'volume "v" : rpc error: code = Internal desc = as the test wants it'):
        one.volumes.set_up(pod, one.around)
    one.tear_down(pod.uid)
    assert one.driver.methods == ["NodeStage"]
    one.driver.trouble["NodeStageVolume"].append(Trouble(grpc.StatusCode.ABORTED))
    with pytest.raises(VolumeError, match="Aborted"):
        one.volumes.set_up(pod, one.around)
    one.tear_down(pod.uid)
    assert one.driver.methods == ["NodeStage", "NodeStage", "NodeUnstage"]
    assert list((one.root / "records").iterdir()) == []


def test_a_driver_that_hangs_holds_up_its_own_volume_alone(node: Any) -> None:
    one = node()
    one.claim()
    one.claim("other")
    hangs = Trouble()
    one.driver.trouble["NodeStageVolume"].append(hangs)
    waiting = threading.Thread(target=one.volumes.set_up, args=(user("waits"), one.around))
    waiting.start()
    assert hangs.met.wait(PATIENCE_S)
    other = user("other", {"persistentVolumeClaim": {"claimName": "other"}})
    one.volumes.set_up(other, one.around)
    one.tear_down(other.uid)
    assert waiting.is_alive()
    hangs.heal()
    waiting.join(PATIENCE_S)
    assert not waiting.is_alive()


def test_a_killed_agents_successor_goes_on_where_it_was(node: Any) -> None:
    """The driver had done what it was asked, and nobody heard of it: it is asked again, and does it once."""
    one = node()
    one.claim()
    pod = user("pod")
    one.restart(timeout_s=0.3)
    for method in ("NodeStageVolume", "NodePublishVolume"):
        one.driver.trouble[method].append(Trouble(done=True))
        with pytest.raises(VolumeError, match="DeadlineExceeded"):
            one.volumes.set_up(pod, one.around)
        one.restart()
        one.restart(timeout_s=0.3)
    one.volumes.set_up(pod, one.around)
    assert one.driver.methods == ["NodeStage", "NodeStage", "NodePublish", "NodeStage", "NodePublish"]
    one.restart()
    one.volumes.set_up(pod, one.around)
    assert len(one.driver.calls) == 5, "a running pod's volume was asked for again"
    one.restart(boot="two")
    one.volumes.set_up(pod, one.around)
    assert one.driver.methods[5:] == ["NodeStage", "NodePublish"], "after a boot nothing is mounted"
    one.restart()
    one.tear_down(pod.uid)
    assert one.driver.methods[7:] == ["NodeUnpublish", "NodeUnstage"]
    assert mounts.mounts_below(one.root / "kubelet") == []


def test_a_volume_that_was_unmounted_without_a_new_boot_is_mounted_again(node: Any) -> None:
    one = node()
    one.claim()
    pod = user("pod")
    one.volumes.set_up(pod, one.around)

    def unmount_all() -> list[Path]:
        points = mounts.mounts_below(one.root / "kubelet")
        for point in points:
            mounts.unmount(point)
        return points

    mounted = unmount_all()
    one.restart()
    one.volumes.set_up(pod, one.around)
    assert unmount_all() == mounted
    container = Container("main", volume_mounts=(VolumeMount("v", "/data"),))
    one.volumes.mounts(pod, resolve_mounts(pod, container, {}))  # as before a container restarts
    assert mounts.mounts_below(one.root / "kubelet") == mounted
    one.tear_down(pod.uid)


async def test_a_call_to_unstage_that_hangs_delays_no_pod_and_no_other_volume(node: Any) -> None:
    one = node()
    pods = [user(name, {"persistentVolumeClaim": {"claimName": name}}) for name in ("slow", "quick")]
    for pod in pods:
        one.claim(pod.name)
        one.volumes.set_up(pod, one.around)
    hangs = Trouble()
    one.driver.trouble["NodeUnstageVolume"].append(hangs)
    unstager = Unstager(one.plugin.teardown, one.records, Mock(), in_thread, _soon)
    running = asyncio.create_task(unstager.run())
    try:
        for pod in pods:
            await in_thread(one.volumes.tear_down, pod.uid)
            unstager.wake()
            await until(hangs.met.is_set)
        await until(lambda: one.records.unused() == [(NAME, "handle-slow")])
        hangs.heal()
        await until(lambda: not one.records.unused())
    finally:
        await cancel_all(running)
    assert mounts.mounts_below(one.root / "kubelet") == []


async def test_a_failure_to_unstage_is_an_event_about_the_node(node: Any) -> None:
    one, pod, events = node(), user("pod"), Mock()
    one.claim()
    one.volumes.set_up(pod, one.around)
    one.volumes.tear_down(pod.uid)
    one.driver.trouble["NodeUnstageVolume"].append(Trouble(grpc.StatusCode.INVALID_ARGUMENT))
    unstager = Unstager(one.plugin.teardown, one.records, events, in_thread, _soon)
    unstager.wake()
    running = asyncio.create_task(unstager.run())
    try:
        await until(lambda: not one.records.unused())
    finally:
        await cancel_all(running)
    ((reason, message),) = [call.args for call in events.node.call_args_list]
    assert reason == "FailedUnmountDevice"
    assert "InvalidArgument" in message


def test_a_volume_that_cannot_be_unpublished_does_not_keep_its_pods_other_volumes(node: Any) -> None:
    one = node()
    one.claim("a")
    one.claim("b")
    pod = user("pod", volumes=[{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in "ab"])
    one.volumes.set_up(pod, one.around)
    one.driver.trouble["NodeUnpublishVolume"].append(Trouble(grpc.StatusCode.INTERNAL))
    with pytest.raises(ConfigError, match="Internal"):
        one.volumes.tear_down(pod.uid)
    assert one.records.unused() == [(NAME, "handle-b")]


def test_a_claim_that_a_pod_names_twice_is_writable_if_one_use_is(node: Any) -> None:
    one = node()
    one.claim()
    reading, writing = {"claimName": "data", "readOnly": True}, {"claimName": "data"}
    volumes = [{"name": "r", "persistentVolumeClaim": reading}, {"name": "w", "persistentVolumeClaim": writing}]
    one.volumes.set_up(user("pod", volumes=volumes), one.around)
    assert not one.driver.last("NodePublishVolume").readonly


def test_a_pod_starts_although_its_driver_cannot_expand_a_volume_in_use(node: Any) -> None:
    one = node()
    one.claim(size="2Gi")
    one.driver.trouble["NodeExpandVolume"].append(Trouble(grpc.StatusCode.FAILED_PRECONDITION))
    one.volumes.set_up(user("pod"), one.around)
    assert one.agent.expansion_failed.call_args.kwargs == {"infeasible": False}


@pytest.mark.parametrize(("mode", "calls"), [("ReadWriteMany", ["NodeExpand"]), ("ReadWriteOnce", [])])
def test_a_shared_volume_is_expanded_once_after_another_node_has_completed_its_claim(
    node: Any, mode: str, calls: list[str]
) -> None:
    one, pod = node(), user("pod")
    one.claim()
    one.volumes.set_up(pod, one.around)
    document = one.around.claims["default/data"].to_dict()
    document["spec"]["accessModes"] = [mode]
    document["status"] = {"capacity": {"storage": "2Gi"}}
    one.around = replace(one.around, claims={"default/data": PersistentVolumeClaim.from_dict(document)})
    for _ in range(2):
        one.volumes.refresh(pod, one.around)
    assert one.driver.methods == ["NodeStage", "NodePublish", *calls]


def test_a_read_only_pod_does_not_expand_its_volume_and_the_claim_says_so(node: Any) -> None:
    one = node()
    one.claim(size="2Gi")
    one.volumes.set_up(user("pod", {"persistentVolumeClaim": {"claimName": "data", "readOnly": True}}), one.around)
    assert one.driver.methods == ["NodeStage", "NodePublish"]
    assert one.agent.warn.call_args.args[1] == "FileSystemResizeFailed"


@pytest.mark.parametrize(("code", "period", "is_full"), [(8, 10, True), (8, None, False), (13, 10, False)])
def test_an_exhausted_attacher_means_a_full_node_if_the_drivers_limit_is_refreshed(
    node: Any, code: int, period: int | None, is_full: bool
) -> None:
    one = node()
    one.claim()
    one.set_driver(attachRequired=True, nodeAllocatableUpdatePeriodSeconds=period)
    name = attachment_name(NAME, "handle-data", "node-1")
    status = {"attachError": {"message": "no free slot", "errorCode": code}}
    failed = VolumeAttachment.from_dict({"metadata": {"name": name}, "status": status})
    with pytest.raises(VolumeWaits, match="no free slot") as raised:
        one.volumes.set_up(user("pod"), replace(one.around, attachments={name: failed}))
    assert isinstance(raised.value, AttachLimitExceeded) == is_full
    assert one.agent.refresh_limit.called == is_full


def test_a_block_volume_is_published_as_a_file(node: Any) -> None:
    one = node()
    one.claim(volumeMode="Block", csi={"volumeAttributes": {"device": "/dev/zero"}})
    pod = user("pod", containers=[{"name": "c", "volumeDevices": [{"name": "v", "devicePath": "/dev/data"}]}])
    one.volumes.set_up(pod, one.around)
    (device,) = one.volumes.devices(pod, pod.spec.containers[0])
    assert Path(device.source).is_char_device()
    assert device.source == f"{one.root}/kubelet/plugins/kubernetes.io/csi/volumeDevices/publish/pv-data/{pod.uid}"
    assert one.driver.last("NodeStageVolume").volume_capability.HasField("block")
    one.tear_down(pod.uid)
    assert not Path(device.source).exists()


def test_an_inline_volume_is_its_pods_own_and_the_driver_learns_whose(node: Any) -> None:
    one = node()
    source = {"csi": {"driver": NAME, "readOnly": True, "nodePublishSecretRef": {"name": "key"}}}
    pod = user("pod", source)
    with pytest.raises(VolumeError, match='volume mode "Ephemeral" not supported by driver'):
        one.volumes.set_up(pod, one.around)
    requests = [{"audience": "vault", "expirationSeconds": 600}]
    one.set_driver(
        volumeLifecycleModes=["Ephemeral"], podInfoOnMount=True, tokenRequests=requests, requiresRepublish=True
    )
    with pytest.raises(VolumeError, match=r'default/key failed: secrets "key" not found'):
        one.volumes.set_up(pod, one.around)
    secret = Secret.from_dict({"metadata": {"namespace": "default", "name": "key"}, "data": {"a": "Yg=="}})
    one.around = replace(one.around, secrets={"default/key": secret})
    one.volumes.set_up(pod, one.around)
    request = one.driver.last("NodePublishVolume")
    assert dict(request.secrets) == {"a": "b"}
    assert request.readonly
    assert request.volume_id.startswith("csi-")
    tokens = msgspec.json.decode(request.volume_context["csi.storage.k8s.io/serviceAccount.tokens"])
    assert tokens == {"vault": {"token": "for vault", "expirationTimestamp": "2026"}}
    context = {key.rpartition("/")[2]: value for key, value in request.volume_context.items() if "tokens" not in key}
    assert context == {
        "pod.name": "pod",
        "pod.namespace": "default",
        "pod.uid": "uid-pod",
        "serviceAccount.name": "sa",
        "ephemeral": "true",
    }
    one.volumes.refresh(pod, one.around)
    one.tear_down(pod.uid)
    assert one.driver.methods == ["NodePublish", "NodePublish", "NodeUnpublish"]


@pytest.mark.parametrize("code", [grpc.StatusCode.UNKNOWN, grpc.StatusCode.DEADLINE_EXCEEDED])
def test_a_retry_does_not_find_the_empty_directory_of_a_failed_publish(
    node: Any, monkeypatch: pytest.MonkeyPatch, code: grpc.StatusCode
) -> None:
    """The Secrets Store driver creates the target before it fails, and skips a target that was modified recently."""
    one = node()
    one.set_driver(volumeLifecycleModes=["Ephemeral"], requiresRepublish=True)
    pod = user("pod", {"csi": {"driver": NAME}})
    answer = one.driver._called

    def like_the_secrets_store(method: str, request: Any, context: Any, work: Any) -> None:
        if method == "NodePublishVolume":
            if Path(request.target_path).exists():
                work = lambda: None  # noqa: E731
            Path(request.target_path).mkdir(exist_ok=True)
        answer(method, request, context, work)

    monkeypatch.setattr(one.driver, "_called", like_the_secrets_store)
    one.driver.trouble["NodePublishVolume"].append(Trouble(code))
    with pytest.raises(VolumeError):
        one.volumes.set_up(pod, one.around)
    one.volumes.set_up(pod, one.around)
    target = one.driver.last("NodePublishVolume").target_path
    assert f" {target} " in Path("/proc/self/mountinfo").read_text()

    one.driver.trouble["NodePublishVolume"].append(Trouble(code))
    with pytest.raises(VolumeError):
        one.volumes.refresh(pod, one.around)
    assert f" {target} " in Path("/proc/self/mountinfo").read_text(), "a failed republish must keep the volume"
    one.tear_down(pod.uid)


def test_a_volume_waits_until_it_is_attached_and_its_driver_hears_what_came_of_that(node: Any) -> None:
    one = node()
    one.claim()
    one.set_driver(attachRequired=True)
    pod = user("pod")
    with pytest.raises(VolumeWaits, match="is not attached to this node yet"):
        one.volumes.set_up(pod, one.around)
    assert one.records.in_use() == []
    name = attachment_name(NAME, "handle-data", "node-1")
    attached = {"attached": True, "attachmentMetadata": {"lun": "7"}}
    held = VolumeAttachment.from_dict({"metadata": {"name": name}, "status": attached})
    one.around = replace(one.around, attachments={name: held})
    one.volumes.set_up(pod, one.around)
    assert dict(one.driver.last("NodeStageVolume").publish_context) == {"lun": "7"}
    assert one.records.in_use() == [f"kubernetes.io/csi/{NAME}^handle-data"]
    one.tear_down(pod.uid)
    assert one.records.in_use() == []


def test_a_volume_is_in_use_if_its_attachment_is_left_from_a_driver_that_required_it(node: Any) -> None:
    one, pod = node(), user("pod")
    one.claim()
    one.set_driver(attachRequired=False)
    name = attachment_name(NAME, "handle-data", "node-1")
    one.around = replace(one.around, attachments={name: VolumeAttachment.from_dict({"metadata": {"name": name}})})
    one.volumes.set_up(pod, one.around)
    assert one.records.in_use() == [f"kubernetes.io/csi/{NAME}^handle-data"]
    one.tear_down(pod.uid)
    assert one.records.in_use() == []


def test_a_volume_that_was_detached_by_force_is_not_mounted_after_a_boot(node: Any, monkeypatch: Any) -> None:
    one, pod = node(), user("pod")
    one.claim()
    one.set_driver(attachRequired=True)
    name = attachment_name(NAME, "handle-data", "node-1")
    attachments = {name: VolumeAttachment.from_dict({"metadata": {"name": name}, "status": {"attached": True}})}
    one.around = replace(one.around, attachments=attachments)
    one.volumes.set_up(pod, one.around)
    for point in mounts.mounts_below(one.root):
        mounts.unmount(point)
    (one.root / "csi").symlink_to("records")
    monkeypatch.setattr("steersman_node.volumes.csi.manager.CONTROL_PLANE_TIMEOUT_S", 0.0)
    one.agent = CSIManager(
        "node-1",
        one.root,
        one.root,
        "two",
        Mock(),
        Mock(),
        {},
        Mock(),
        Mock(),
        in_thread,
        Mock(),
        on_drivers_changed=Mock(),
    )
    one.restart(boot="two")

    with pytest.raises(VolumeWaits, match="waiting for the control plane"):
        one.volumes.set_up(pod, one.around)  # with the cached attachment
    attachments.clear()
    one.agent.status_stored(msgspec.json.encode({"volumesInUse": one.agent.in_use()}))
    with pytest.raises(VolumeWaits, match="is not attached"):
        one.volumes.set_up(pod, one.around)
    assert not mounts.mounts_below(one.root)


def test_a_volume_grows_under_its_pod_and_says_how_full_it_is(node: Any) -> None:
    one = node()
    one.claim()
    pod = user("pod")
    one.volumes.set_up(pod, one.around)
    one.claim(size="2Gi")
    one.volumes.refresh(pod, one.around)
    assert one.driver.last("NodeExpandVolume").capacity_range.required_bytes == 2 << 30
    assert one.agent.expanded.call_args.args[1] == "2Gi"
    found = one.volumes.measure(pod, pod.spec.volumes[0])
    assert (found.capacity, found.used, found.available, found.inodes_used) == (1000, 600, 400, 7)


@pytest.mark.parametrize(
    ("policy", "fs_type", "able", "group"),
    [
        ("ReadWriteOnceWithFSType", "ext4", (), 4242),
        ("ReadWriteOnceWithFSType", "", (), 0),
        ("File", "", (), 4242),
        ("None", "ext4", (), 0),
        ("File", "ext4", (Capability.VOLUME_MOUNT_GROUP,), 0),
    ],
)
def test_files_belong_to_the_pods_group_as_the_driver_wants_it(
    node: Any, policy: str, fs_type: str, able: Any, group: int
) -> None:
    one = node(capabilities=(*EVERYTHING, *able))
    one.claim(csi={"fsType": fs_type})
    one.set_driver(fsGroupPolicy=policy)
    pod = user("pod", securityContext={"fsGroup": 4242})
    one.volumes.set_up(pod, one.around)
    assert one.path(pod).stat().st_gid == group
    mount_group = one.driver.last("NodePublishVolume").volume_capability.mount.volume_mount_group
    assert mount_group == ("4242" if able else "")


@pytest.fixture
def registry() -> Iterator[Path]:
    """A folder for sockets, whose paths must be short."""
    with tempfile.TemporaryDirectory(prefix="csi-") as folder:
        yield Path(folder)


async def test_drivers_come_go_and_restart_as_their_sockets_do(tmp_path: Path, registry: Path) -> None:
    drivers, reported = Drivers(), []
    registration = Registration(drivers, lambda: reported.append([d.name for d in drivers.all()]), in_thread)
    watcher = PluginWatcher(registry, {"CSIPlugin": registration}, registration.mark_complete, in_thread, _soon)
    running = asyncio.ensure_future(watcher.run())
    try:
        await until(lambda: reported == [[]])
        driver = Driver(NAME, tmp_path, node="here", max_volumes=3, topology={"example.com/zone": "a"})
        await in_thread(driver.serve, tmp_path / "csi.sock", registry)
        await until(lambda: reported[-1] == [NAME])
        (found,) = drivers.all()
        assert (found.node_id, found.max_volumes, found.topology) == ("here", 3, {"example.com/zone": "a"})
        assert await in_thread(driver.registered.wait, PATIENCE_S)
        driver.max_volumes = 5
        assert drivers.update(await in_thread(with_current_limit, found))
        assert drivers.get(NAME).max_volumes == 5
        await in_thread(driver.stop)
        (registry / f"{NAME}-reg.sock").unlink(missing_ok=True)
        await until(lambda: reported[-1] == [])
        with pytest.raises(ConfigError, match=f"driver name {NAME} not found in the list of registered CSI drivers"):
            drivers.get(NAME)
        again = Driver(NAME, tmp_path, node="")
        await in_thread(again.serve, tmp_path / "csi.sock", registry)
        await until(lambda: "returned an empty node_id" in again.refusal)
        again.node = "there"
        await until(lambda: reported[-1] == [NAME])
        await in_thread(again.stop)
    finally:
        running.cancel()
        await asyncio.gather(running, return_exceptions=True)


async def _soon(_seconds: float) -> None:
    await asyncio.sleep(0.01)
