"""Which seccomp and AppArmor profiles and SELinux labels a pod gets, and what a node without them does."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from steersman.types.core import Pod
from steersman.v1 import node_pb2
from steersman_common.kubelet.security import security
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.runtime.interface import RuntimeFailure
from steersman_node.runtime.oci import apparmor, selinux
from tests.unit.node import sabotage

LOCALHOST = {"type": "Localhost", "localhostProfile": "own"}
UNCONFINED = {"type": "Unconfined"}


@pytest.mark.parametrize(
    ("of_pod", "of_container", "expected"),
    [
        (None, None, "RuntimeDefault"),
        (UNCONFINED, None, "Unconfined"),
        (LOCALHOST, None, "Localhost"),
        (LOCALHOST, UNCONFINED, "Unconfined"),
    ],
)
def test_the_default_profiles_apply_only_where_none_is_named(
    pod: Any, of_pod: Any, of_container: Any, expected: str
) -> None:
    def context(profile: Any) -> dict[str, Any]:
        return {"seccompProfile": profile, "appArmorProfile": profile} if profile else {}

    container = {"name": "main", "securityContext": context(of_container)}
    decoded = Pod.from_dict(pod(securityContext=context(of_pod), containers=[container]))
    merged = security(decoded, decoded.spec.containers[0], confine_by_default=True)
    assert (merged.seccomp, merged.apparmor) == (expected, expected)


async def test_a_container_gets_the_default_apparmor_profile_but_no_seccomp_profile(node: Any, pod: Any) -> None:
    await node.start(pod())
    (spec,) = node.host.runtime.specs.values()
    assert (spec.security.apparmor, spec.security.seccomp) == ("RuntimeDefault", "Unconfined")


async def test_a_refused_default_profile_stops_only_the_containers_that_must_have_it(
    pod: Any, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(apparmor, "is_enabled", lambda: True)
    monkeypatch.setattr(apparmor, "LOADED_PROFILES", Path("/dev/null"))
    monkeypatch.setattr(apparmor, "PARSER", "false")

    async def profile(*, hardened: bool = False, **context: Any) -> str:
        decoded = Pod.from_dict(pod(securityContext=context))
        merged = security(decoded, decoded.spec.containers[0], confine_by_default=hardened)
        return await apparmor.profile_for(merged)

    assert await profile() == ""
    assert "runs unconfined" in caplog.text
    for required in (profile(hardened=True), profile(appArmorProfile={"type": "RuntimeDefault"})):
        with pytest.raises(RuntimeFailure, match="cannot load the profile"):
            await required


async def test_an_agent_learns_the_default_from_the_cluster_and_keeps_it_over_a_restart(tmp_path: Path) -> None:
    def new_node() -> sabotage.Node:
        return sabotage.Node(tmp_path, sabotage.Trap())

    for by_default in (True, False):
        node = new_node()
        await node.agent.welcomed(node_pb2.Welcome(pod_cidr="10.244.1.0/24", confine_by_default=by_default))
        assert node.agent.parts.pod_host.cluster.confine_by_default == by_default
        await node.agent.parts.checkpoint.flush()
        assert new_node().agent.parts.pod_host.cluster.confine_by_default == by_default


@pytest.mark.parametrize(
    ("profile", "phase"),
    [(LOCALHOST, "Failed"), ({"type": "RuntimeDefault"}, "Failed"), (UNCONFINED, "Running"), (None, "Running")],
)
async def test_a_node_without_apparmor_rejects_the_pods_that_name_a_profile(
    node: Any, pod: Any, profile: Any, phase: str
) -> None:
    node.host.node = replace(node.host.node, apparmor_problem=lambda: apparmor.NOT_ENABLED)
    node.host.cluster.confine_by_default = True
    status = (await node.start(pod(securityContext={"appArmorProfile": profile}))).status()
    assert status["phase"] == phase
    if phase == "Failed":
        assert status["reason"] == "AppArmor"
        assert status["message"].endswith("Cannot enforce AppArmor: AppArmor is not enabled on the host")


@pytest.mark.parametrize(("options", "warnings"), [({"level": "s0:c1"}, 1), ({}, 0)])
async def test_a_node_without_selinux_runs_the_pod_with_a_warning(
    node: Any, pod: Any, options: dict[str, str], warnings: int
) -> None:
    node.host.node = replace(node.host.node, selinux=False)
    worker = await node.start(pod(securityContext={"seLinuxOptions": options}))
    assert worker.status()["phase"] == "Running"
    assert len(node.messages("SELinuxDisabled")) == warnings


async def test_the_hosts_files_are_never_relabelled(node: Any, pod: Any, tmp_path: Path) -> None:
    volumes = [{"name": "own", "emptyDir": {}}, {"name": "host", "hostPath": {"path": str(tmp_path)}}]
    mounts = [{"name": volume["name"], "mountPath": f"/{volume['name']}"} for volume in volumes]
    worker = await node.start(
        pod(volumes=volumes, containers=[{"name": "main", "image": "busybox", "volumeMounts": mounts}])
    )
    own, host = node.host.volumes.mounts(worker.pod, resolve_mounts(worker.pod, worker.pod.spec.containers[0], {}))
    assert (own.relabel, host.relabel) == (True, False)


def test_a_generated_level_has_two_different_categories_in_order() -> None:
    levels = {selinux.pod_level(f"uid-{number}") for number in range(3000)}
    assert len(levels) > 2950
    for level in levels:
        low, high = (int(category.removeprefix("c")) for category in level.removeprefix("s0:").split(","))
        assert 0 <= low < high < selinux.CATEGORIES
