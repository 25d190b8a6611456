"""From a folder with a Dockerfile to a pod, and to its next version."""

import json
import os
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.e2e import dockerengine
from tests.e2e.labs import embedded_only
from tests.e2e.raised import Lab

pytestmark = [pytest.mark.release, embedded_only]

BUILDERS = ["buildah", "docker", pytest.param("podman", marks=pytest.mark.needs("podman"))]
DOCKERFILE = """FROM busybox
ARG VERSION
RUN echo "$VERSION" > /version
CMD ["sleep", "1000"]
"""


@pytest.fixture(scope="module", autouse=True, params=BUILDERS)
def builder(request: pytest.FixtureRequest, lab: Lab, tmp_path_factory: pytest.TempPathFactory) -> Iterator[None]:
    """Docker builds in an engine of its own, because the machine's engine is online and has the user's images."""
    environment = {
        name: value for name, value in lab.environment.items() if not name.startswith(("DOCKER_", "BUILDX_"))
    }
    environment["STEERSMAN_BUILDER"] = request.param
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        if request.param == "docker":
            engine = stack.enter_context(dockerengine.engine(tmp_path_factory.mktemp("docker") / "engine"))
            environment |= engine.variables
        patch.setattr(lab, "environment", environment)
        yield


def build(lab: Lab, *arguments: str) -> str:
    """Build with the selected builder, and return the standard output."""
    done = lab.run("image", "build", *arguments)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"Building with {lab.environment['STEERSMAN_BUILDER']}" in done.stderr
    return done.stdout


def built_and_run(lab: Lab, folder: Path, pod: str, version: str, policy: str) -> str:
    """What a pod of an image prints that was built just before."""
    assert "image/hello:v1 built" in build(lab, "-t", "hello:v1", "--build-arg", f"VERSION={version}", str(folder))
    lab.steer("run", pod, "--image", "hello:v1", "--image-pull-policy", policy)
    lab.wait_ready("default", pod)
    return lab.steer("exec", pod, "--", "cat", "/version").strip()


def test_what_is_built_runs_and_what_is_rebuilt_replaces_it(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "Dockerfile").write_text(DOCKERFILE)
    try:
        assert built_and_run(lab, tmp_path, "hello-1", "one", "Never") == "one"
        assert built_and_run(lab, tmp_path, "hello-2", "two", "IfNotPresent") == "two"
        archive = tmp_path / "hello.tar"
        lab.steer("image", "save", "hello:v1", "-o", str(archive))
        lab.steer("image", "remove", "hello:v1")
        assert "hello:v1" in lab.steer("image", "load", str(archive))
    finally:
        lab.run("delete", "pod", "hello-1", "hello-2", "--now", "--ignore-not-found")


def test_current_dockerfile_features_work_with_any_builder(lab: Lab, tmp_path: Path) -> None:
    (tmp_path / "token").write_text("it's secret")
    directory = Path(__file__).with_name("dockerfiles")
    options = ("-f", str(directory / "features.Dockerfile"), "--secret", f"id=token,src={tmp_path / 'token'}")
    output = build(lab, "-t", "features:v1", "--no-load", "-o", "json", *options, str(directory / "context"))
    assert json.loads(output) == {"images": ["features:v1"]}


COPYING = "FROM busybox\nCOPY version /\n"
MOUNTING = "FROM busybox\nRUN --mount={},target=/from cp /from/version / && echo $RANDOM$RANDOM >/run-id\n"
VERSION_SOURCES = {
    "context": MOUNTING.format("source=."),
    "stage": "FROM scratch AS files\nCOPY version /\n" + MOUNTING.format("from=files"),
    "chain": "FROM scratch AS files\nCOPY version /\n"
    + MOUNTING.format("from=files").replace("busybox", "busybox AS middle")
    + MOUNTING.format("type=bind,from=middle"),
    "image": MOUNTING.format("from=mounted:v1"),
}


@pytest.mark.parametrize("source", VERSION_SOURCES)
def test_a_step_is_cached_exactly_if_its_mounted_files_are_unchanged(lab: Lab, tmp_path: Path, source: str) -> None:
    (tmp_path / "Dockerfile").write_text(VERSION_SOURCES[source])
    (tmp_path / "mounted.Dockerfile").write_text(COPYING)
    run_ids = []
    for number, version in enumerate(("one", "two", "one")):
        (tmp_path / "version").write_text(f"{version}\n")
        os.utime(tmp_path / "version", (number, number))
        if source == "image":
            build(lab, "-t", "mounted:v1", "-f", str(tmp_path / "mounted.Dockerfile"), str(tmp_path))
        build(lab, "-t", "mounting:v1", str(tmp_path))
        options = ("--image", "mounting:v1", "--restart", "Never", "--rm", "--attach", "--quiet")
        printed, run_id = lab.steer("run", f"{source}-{number}", *options, "--", "cat", "/version", "/run-id").split()
        assert printed == version
        run_ids.append(run_id)
    assert run_ids[0] == run_ids[2]
