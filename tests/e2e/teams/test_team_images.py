"""A team builds and runs its own images. The other team can neither run, read nor replace them."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_common.images.namespaces import qualified
from steersman_common.images.reference import parse
from tests.e2e.raised import BUSYBOX, Lab, pod
from tests.e2e.teams.team import Team

# If the cluster lacks an image, the node asks the registry in its name. This one is a closed port of the node.
APP = "127.0.0.1:1/app:1"


def outcome(lab: Lab, team: Team, name: str, image: str, policy: str = "IfNotPresent") -> str:
    """What a pod reads from the image's /owner, or why the pod does not start. All pods share one node."""
    container = {"image": image, "imagePullPolicy": policy}
    script = "cat /owner 2>/dev/null || echo nobody"
    team.apply(pod(name, script, node=lab.nodes[0], restartPolicy="Never", container=container))

    def refusal(seen: Pod) -> str:
        reasons = [status.state.waiting.reason for status in seen.status.container_statuses if status.state.waiting]
        return next((reason.replace("ImagePullBackOff", "ErrImagePull") for reason in reasons if "Image" in reason), "")

    settled = lab.wait(Pod, name, lambda seen: seen.status.phase == "Succeeded" or bool(refusal(seen)), team.namespace)
    return refusal(settled) or team.steer("logs", name).strip()


def write_dockerfile(team: Team, directory: Path) -> str:
    (directory / "Dockerfile").write_text(f"FROM {BUSYBOX}\nRUN echo {team.marker} >/owner\n")
    return str(directory)


@pytest.fixture(scope="module")
def digest(lab: Lab, owner: Team, tmp_path_factory: pytest.TempPathFactory) -> str:
    """Of the owner's image, which has run and so is on the node."""
    owner.steer("image", "build", "-t", APP, write_dockerfile(owner, tmp_path_factory.mktemp("app")))
    assert outcome(lab, owner, "first", APP) == owner.marker
    (image,) = (
        image for image in json.loads(owner.steer("image", "list", "-o", "json"))["images"] if image["namespace"]
    )
    return str(image["digest"])


def test_only_the_owners_pods_run_its_image(lab: Lab, owner: Team, other: Team, digest: str) -> None:
    assert outcome(lab, owner, "pinned", f"{APP}@{digest}", "Never") == owner.marker
    assert lab.client.get(Pod, "first", owner.namespace).status.container_statuses[0].image == APP
    assert outcome(lab, other, "by-name", APP) == "ErrImagePull"
    assert outcome(lab, other, "from-the-node", APP, "Never") == "ErrImageNeverPull"
    assert outcome(lab, other, "by-digest", f"{APP}@{digest}", "Never") == "ErrImageNeverPull"
    assert outcome(lab, other, "qualified", str(qualified(parse(APP), owner.namespace))) == "InvalidImageName"


def test_only_the_owner_reads_its_image(owner: Team, other: Team, digest: str, tmp_path: Path) -> None:
    archive = str(tmp_path / "app.tar")
    assert digest[7:19] not in other.steer("image", "list")
    for command in (("list",), ("save", APP, "-o", archive), ("tag", APP, "copy:1"), ("remove", APP)):
        assert "Forbidden" in other.run("-n", owner.namespace, "image", *command).stderr
    assert "NotFound" in other.run("image", "save", f"{APP}@{digest}", "-o", archive).stderr
    owner.steer("image", "save", APP, "-o", archive)
    assert "copy:1 loaded" in owner.steer("image", "load", archive, "-t", "copy:1")


@pytest.mark.release
@pytest.mark.usefixtures("digest")
def test_a_teams_image_hides_nothing_outside_its_namespace(lab: Lab, owner: Team, other: Team, tmp_path: Path) -> None:
    other.steer("image", "build", "-t", APP, "-t", BUSYBOX, write_dockerfile(other, tmp_path))
    try:
        assert outcome(lab, other, "own", APP) == outcome(lab, other, "own-base", BUSYBOX) == other.marker
        assert outcome(lab, owner, "unchanged", APP, "Always") == owner.marker
        assert outcome(lab, owner, "base", BUSYBOX, "Always") == "nobody"
        assert "Forbidden" in other.run("-n", owner.namespace, "image", "tag", BUSYBOX, APP).stderr
        assert other.request(f"/v2/{parse(BUSYBOX).repository}/manifests/latest", "PUT")[0] == 403
    finally:
        other.steer("image", "remove", APP, BUSYBOX)


@pytest.mark.release
def test_compose_builds_and_runs_in_the_teams_namespace(lab: Lab, owner: Team, tmp_path: Path) -> None:
    service = {"build": write_dockerfile(owner, tmp_path), "command": ["sleep", "1000"], "stop_grace_period": "1s"}
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "shop", "services": {"worker": service}}))
    compose = ("-n", owner.namespace, "compose", "-f", str(tmp_path / "compose.yaml"))
    owner.steer(*compose, "up", "--detach")
    assert owner.steer("exec", "deployment/worker", "--", "cat", "/owner").strip() == owner.marker
    images = json.loads(lab.steer("image", "list", "-o", "json"))["images"]
    assert {image["namespace"] for image in images if "shop-worker" in image["name"]} == {owner.namespace}
    owner.steer(*compose, "down")
