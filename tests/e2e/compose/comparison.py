"""Runs shell scripts against Docker Compose on a real Docker Engine and against `steer compose`, and compares the output.

A case is a script in `samples/docker`. It writes a Compose file, runs commands, and prints what it observes. Nothing
states the expected result: that is what Docker prints. `samples/docker/prelude.bash` has the functions that cases use.
"""

from __future__ import annotations

import difflib
import io
import json
import os
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from steersman_common.clusterimages.archives import ArchiveWriter
from steersman_common.images.reference import parse
from steersman_lab.images import MANIFEST_TYPE, BuiltImage, File, build, busybox_files
from tests.e2e import dockerengine
from tests.e2e.raised import Lab
from tests.support.copies import quick_steer
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

CASES = Path(__file__).parent / "samples" / "docker"
DOCKER_COMPOSE = Path(sys.executable).with_name("docker-compose")
END = "end of the case\n"
WWW_DATA = 33
# Runs until it is stopped, and serves its host name.
SERVE = b"#!/bin/sh\ntrap exit TERM\nhttpd -p ${PORT:-80} -h /etc\nsleep 3600 & wait\n"


def write_images(archive: Path) -> None:
    """Write the images of the cases to an archive."""
    files = [
        *busybox_files(),
        File("/bin/serve", SERVE, 0o755),
        File("/app/node_modules/left-pad", b"from the image\n"),
        File("/srv/static", mode=0o750, directory=True, owner=WWW_DATA),
        File("/srv/static/logo", b"logo\n", owner=WWW_DATA),
    ]
    healthcheck = {"Test": ["CMD-SHELL", "test -e /tmp/ready"], "Interval": 10**9, "Retries": 100}
    images = {
        "cases.test/app": build([files], command=("serve",)),
        "cases.test/checked": build([files], command=("serve",), healthcheck=healthcheck),
        "cases.test/store": build([files], command=("serve",), volumes=("/srv/static", "/var/lib/store")),
        "cases.test/entrypoint": build([files], entrypoint=("echo", "entrypoint"), command=("echo", "command")),
    }
    write_archive(archive, images)


def write_archive(archive: Path, images: Mapping[str, BuiltImage]) -> None:
    with archive.open("wb") as out:
        writer = ArchiveWriter(out)
        for name, image in images.items():
            for blob in (*image.layers, image.config, image.manifest):
                writer.add(blob.digest, len(blob.data), io.BytesIO(blob.data))
            manifest = image.manifest.data
            writer.name(parse(name), MANIFEST_TYPE, image.digest, len(manifest), json.loads(manifest))
        writer.finish()


@dataclass(frozen=True, slots=True)
class Side:
    """One implementation of Compose. `enter` is the start of a command that runs where its published ports are."""

    name: str
    compose: Sequence[str]
    environment: Mapping[str, str]
    enter: Sequence[str] = ()

    def run(self, case: str, directory: Path, ports: Sequence[int]) -> str:
        """Return a case's output. Its standard error is kept in the file `stderr`, beside the project."""
        project = directory / self.name / case
        project.mkdir(parents=True)
        variables = {"COMPOSE": shlex.join(self.compose), "PATIENCE": str(int(PATIENCE_S))}
        variables |= {f"PORT{number}": str(port) for number, port in enumerate(ports, 1)}
        script = f". {CASES / 'prelude.bash'}; . {CASES / case}.sh; printf '{END}'"
        with project.with_suffix(".stderr").open("wb") as errors:
            return subprocess.run(
                (*self.enter, "bash", "-c", script),
                cwd=project,
                env={**self.environment, **variables},
                stdin=subprocess.DEVNULL,
                stdout=subprocess.PIPE,
                stderr=errors,
                text=True,
                check=False,
            ).stdout


@contextmanager
def sides(lab: Lab, directory: Path) -> Iterator[tuple[Side, Side]]:
    """Docker and Steersman, both with the images of the cases."""
    archive = directory / "images.tar"
    write_images(archive)
    lab.steer("image", "load", str(archive))
    with dockerengine.engine(directory / "engine") as engine:
        engine.load(archive)
        docker = Side("docker", (str(DOCKER_COMPOSE),), os.environ, engine.enter)
        yield docker, Side("steersman", (str(quick_steer()), "compose"), lab.environment)


def difference(case: str, both: tuple[Side, Side], directory: Path) -> str:
    """Run a case on both sides, and return the difference of their outputs with the errors that they printed."""
    ports = free_ports(2)
    with ThreadPoolExecutor() as pool:
        expected, actual = pool.map(lambda side: side.run(case, directory, ports), both)
    if expected == actual and expected.endswith(END):
        return ""
    lines = difflib.unified_diff(expected.splitlines(True), actual.splitlines(True), "docker", "steersman", n=100)
    errors = (f"--- errors of {side.name}\n{(directory / side.name / f'{case}.stderr').read_text()}" for side in both)
    return "".join((*lines, *errors))
