"""Commands that move data: builds, logs, `cp`, backups and `volume move`."""

from __future__ import annotations

import json
import shutil
import time
from pathlib import Path
from typing import Final

from bench.features import inputs
from bench.features.programs import Program
from bench.features.systems import find
from bench.features.trial import Check, Row, Trial, counts, mentions
from steersman.document import Document
from steersman_lab.drill.applications import BUSYBOX
from steersman_node.volumes.transfer.changes import RECENT_S
from tests.e2e.raised import eventually

LOG_LINE_BYTES: Final = 100
NODE: Final = "node-1"
OTHER_NODE: Final = "node-2"


def _start_pod(trial: Trial, steer: Program, script: str = inputs.WAIT, **spec: object) -> None:
    """Start the pod `app`. If it has a volume, that is at /data."""
    container: Document = {"name": "app", "image": BUSYBOX, "command": ["sh", "-c", script]}
    if "volumes" in spec:
        container["volumeMounts"] = [{"name": "data", "mountPath": "/data"}]
    steer.run(
        "apply", "-f", trial.write("pod.yaml", inputs.document("Pod", "app", spec={"containers": [container], **spec}))
    )
    steer.run("wait", "pod/app", "--for=condition=Ready", "--timeout=5m")


def _pod_has(steer: Program, path: str, files: Path) -> Check:
    return lambda _: (
        inputs.checksum(files) in steer.run("exec", "app", "--", "sh", "-c", f"cd {path} && {inputs.CHECKSUM}")
    )


def _is_copy(copy: Path, files: Path) -> Check:
    return lambda _: inputs.checksum(copy) == inputs.checksum(files)


def _image(trial: Trial) -> None:
    context = trial.directory / "context"
    inputs.write_files(trial.random, context / "files", trial.size)
    # The label keeps the builder from using the cache of an earlier run.
    instructions = (f"FROM {BUSYBOX}", f"LABEL run={trial.directory}", "COPY files /files", "RUN ls /files >/index")
    (context / "Dockerfile").write_text("\n".join(instructions))
    tag = f"{trial.name}:v1"
    steer = trial.systems.steer.having("image", STEERSMAN_BUILDER="buildah")
    docker = trial.systems.docker.having("image")

    def stored_image(program: Program) -> str | None:
        if program is docker:
            return docker.run("list", "--quiet", tag)
        images = json.loads(steer.run("list", "-o", "json"))["images"]
        return next((image["digest"] for image in images if image["name"].endswith(trial.name)), None)

    def measure(program: Program) -> None:
        build = ("build", "--tag", tag, context)
        trial.time("build, new", program, *build, check=lambda _: stored_image(program))
        built = stored_image(program)
        trial.time("build, cached", program, *build, check=lambda _: stored_image(program) == built)
        archive = trial.directory / f"{program.name}.tar"
        trial.time(
            "save", program, "save", tag, "-o", archive, check=lambda _: archive.stat().st_size > trial.size * 10**6
        )
        program.run("rm", tag)
        source = ("--input", archive) if program is docker else (archive,)
        trial.time("load", program, "load", *source, check=lambda _: stored_image(program))
        program.run("rm", tag)

    measure(steer)
    measure(docker)
    Program("buildah", (find("buildah"),)).run("rmi", tag)


def _logs(trial: Trial) -> None:
    namespace = trial.namespace()
    clients = [program.having("--namespace", namespace) for program in (trial.systems.steer, trial.systems.kubectl)]
    lines = trial.size * 10**6 // LOG_LINE_BYTES
    line = trial.random.randbytes(LOG_LINE_BYTES).hex()[: LOG_LINE_BYTES - 1]
    _start_pod(trial, clients[0], f"yes {line} | head -n {lines}; echo end; {inputs.WAIT}")
    eventually(lambda: clients[0].run("logs", "app", "--tail=1") == "end\n", "the pod has written its log")
    trial.in_turns("logs", clients, "logs", "app", check=counts(line, lines))
    trial.in_turns("logs --tail", clients, "logs", "app", "--tail=11", check=counts(line, 10))


def _copy(trial: Trial) -> None:
    namespace = trial.namespace()
    clients = [program.having("--namespace", namespace) for program in (trial.systems.steer, trial.systems.kubectl)]
    files = trial.directory / "files"
    inputs.write_files(trial.random, files, trial.size)
    _start_pod(trial, clients[0])
    for client in clients:
        path = f"/tmp/{client.name}"
        trial.time("cp into a pod", client, "cp", files, f"app:{path}", check=_pod_has(clients[0], path, files))
        copy = trial.directory / client.name
        trial.time("cp from a pod", client, "cp", f"app:{path}", copy, check=_is_copy(copy, files))


class Volume:
    """The claim `data` with generated files, and a pod that uses it."""

    def __init__(self, trial: Trial) -> None:
        self._trial = trial
        self.namespace = trial.namespace()
        self.steer = trial.systems.steer.having("--namespace", self.namespace)
        self.files = trial.directory / "files"
        self.file_count = inputs.write_files(trial.random, self.files, trial.size)
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": f"{2 * trial.size}Mi"}}}
        self.steer.run(
            "apply", "-f", trial.write("claim.yaml", inputs.document("PersistentVolumeClaim", "data", spec=spec))
        )
        self.start_pod(NODE)
        self.steer.run("cp", self.files, "app:/data/files")

    def start_pod(self, node: str, claim: str = "data") -> None:
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
        _start_pod(self._trial, self.steer, volumes=volumes, nodeSelector={"kubernetes.io/hostname": node})

    def is_intact(self, node: str, claim: str) -> Check:
        """Check the files of a claim with a new pod on this node."""

        def check(output: str) -> object:
            self.steer.run("delete", "pod/app", "--ignore-not-found")
            self.start_pod(node, claim)
            return _pod_has(self.steer, "/data/files", self.files)(output)

        return check


def _move(trial: Trial) -> None:
    volume = Volume(trial)
    volume.steer.run("delete", "pod/app")
    move = ("volume", "move", "data", "--to", OTHER_NODE)
    trial.time("volume move", volume.steer, *move, check=volume.is_intact(OTHER_NODE, "data"))


def _backup(trial: Trial) -> None:
    """Both repositories have the same key, so each start of restic costs the same."""
    volume = Volume(trial)
    time.sleep(RECENT_S)  # a backup reads a younger file again in the next run
    repository, plain_repository = trial.directory / "repository", trial.directory / "plain"
    restic = Program("restic", (find("restic"),)).having(
        RESTIC_PASSWORD="only a benchmark", RESTIC_CACHE_DIR=str(trial.directory / "cache")
    )
    restic.run("init", "--repo", repository)
    shutil.copytree(repository, plain_repository)
    restic = restic.having("--repo", plain_repository)
    backup = trial.systems.steer.having("backup", RESTIC_REPOSITORY=str(repository), RESTIC_PASSWORD="only a benchmark")
    claim = ("--claim", f"{volume.namespace}/data")
    for step in ("create, first", "create, unchanged"):
        trial.time(step, backup, "create", "-o", "json", check=mentions(volume.namespace))
        trial.time(step, restic, "backup", volume.files, check=mentions(f"processed {volume.file_count} files"))
    trial.time("list", backup, "list", check=lambda output: len(output.splitlines()) >= 3)
    trial.time("list", restic, "snapshots", check=mentions("2 snapshots"))
    trial.time("files", backup, "files", *claim, check=counts("photo-", volume.file_count))
    trial.time("files", restic, "ls", "latest", check=counts("photo-", volume.file_count))
    trial.time("verify", backup, "verify", check=mentions("verified"))
    trial.time("verify", restic, "check", "--read-data", check=mentions("no errors"))
    fetched = trial.directory / "fetched"
    trial.time(
        "fetch",
        backup,
        "fetch",
        *claim,
        "--path",
        "files",
        "--to",
        fetched,
        check=_is_copy(fetched / "files", volume.files),
    )
    trial.time("restore", backup, "restore", *claim, "--into", "copy", check=volume.is_intact(NODE, "copy"))
    for step in ("fetch", "restore"):
        target = trial.directory / f"restic-{step}"
        copy = target / volume.files.relative_to("/")
        trial.time(step, restic, "restore", "latest", "--target", target, check=_is_copy(copy, volume.files))


IMAGE: Final = Row("image", 10, "MB", _image)
LOGS: Final = Row("logs", 2, "MB", _logs)
COPY: Final = Row("cp", 10, "MB", _copy)
MOVE: Final = Row("volume", 10, "MB", _move)
BACKUP: Final = Row("backup", 10, "MB", _backup)
