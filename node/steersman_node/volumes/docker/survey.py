"""Tells `steer compose up` which of a project's data this host has, and who writes to it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_common.kubelet.sources import ConfigError
from steersman_common.nodes.inspections import SurveyData
from steersman_common.volumes.hostdata import (
    VOLUME_NAME,
    AnonymousVolume,
    DirectoryFacts,
    DockerData,
    NodeFacts,
    VolumeFacts,
)
from steersman_node.host import mounts
from steersman_node.volumes.docker import containers, engines, writers
from steersman_node.volumes.docker.containers import Container
from steersman_node.volumes.docker.engines import Engine
from steersman_node.volumes.docker.writers import Writers
from steersman_node.volumes.files import disks
from steersman_node.volumes.files.fingerprint import lasting_fingerprint

DIRECTORY_MODE: Final = 0o755  # of a bind mount's source that Docker creates
MAX_SUMMARY: Final = 8 << 10  # characters of names in the Node, which many clients read


class HostData:
    """The data of other programs on this host. Its methods block, and raise OSError.

    `pod_cgroups` starts the cgroup of each pod. A lab's node has no Docker: what it sees there is the workstation's.
    """

    def __init__(self, pod_cgroups: str, *, is_lab: bool) -> None:
        self._pod_cgroups = pod_cgroups
        self._is_lab = is_lab

    def survey(self, question: SurveyData) -> NodeFacts:
        found = self._engines()
        of_docker = [container for engine in found for container in containers.of_engine(engine)]
        holders = {name: _holders(found, name) for name in question.volumes}
        holders = {name: having for name, having in holders.items() if having}
        anonymous = tuple(_anonymous_volumes(of_docker, question.project, question.new_services))
        if not (holders or question.directories):  # a mount of another container may hang
            return NodeFacts(anonymous=anonymous)
        users = Writers(mounts.table(), writers.sandboxes(self._pod_cgroups), of_docker)
        volumes = {}
        for name, having in holders.items():
            volumes[name] = _volume_facts(name, having, users, wants_fingerprint=name in question.fingerprinted)
        directories = {}
        for path in question.directories:
            directories[path] = _directory_facts(Path(path), users, creates=question.creates)
        return NodeFacts(volumes, directories, anonymous)

    def volume_directory(self, name: str) -> Path:
        """Return the files of a Docker volume that can be copied now. Raises ConfigError if there is none."""
        facts = self.survey(SurveyData(project="", volumes=(name,))).volumes.get(name)
        if facts is None:
            raise ConfigError(f"Docker has no volume {name}")
        if facts.obstacle is not None:
            raise ConfigError(f"Docker's volume {name} cannot be copied: {facts.obstacle}")
        if any(writer.is_running and not writer.is_above for writer in facts.writers):
            raise ConfigError(f"a container has started on Docker's volume {name}: stop it, and repeat the command")
        return Path(facts.path)

    def summary(self) -> DockerData | None:
        """Return what the Node's status says about Docker. It raises no error."""
        try:
            found = self._engines()
            entries = [entry for engine in found for entry in strictpath.entries(engine.root / "volumes")]
            volumes = {entry.name for entry in entries if strictpath.is_dir(entry)}
            labels = [container.labels for engine in found for container in containers.of_engine(engine)]
        except OSError:
            return DockerData(is_unknown=True)
        named = sorted(name for name in volumes if not containers.RANDOM_ID.fullmatch(name))
        projects = sorted({each[containers.PROJECT] for each in labels if containers.PROJECT in each})
        if sum(map(len, (*named, *projects))) > MAX_SUMMARY:
            return DockerData(is_unknown=True)
        return DockerData(tuple(named), tuple(projects)) if named or projects else None

    def _engines(self) -> list[Engine]:
        return [] if self._is_lab else engines.find()


def _holders(found: Sequence[Engine], name: str) -> list[Engine]:
    if not VOLUME_NAME.fullmatch(name):
        return []
    return [engine for engine in found if strictpath.is_dir(engine.volume(name))]


def _volume_facts(name: str, having: Sequence[Engine], users: Writers, *, wants_fingerprint: bool) -> VolumeFacts:
    with_data = [engine for engine in having if _has_data(engine, name)]
    engine = (with_data or having)[0]
    files = engine.volume(name) / "_data"
    obstacle = None
    if len(with_data) > 1:
        places = " and ".join(str(each.volume(name)) for each in with_data)
        obstacle = f"it exists in {places}. Move the outdated one away"
    elif device := engine.device_of(name):
        obstacle = f"its files are in {device}. Declare it in the file with its `driver_opts`, and without `external`"
    elif engine.shifts_owners:
        obstacle = (
            "it belongs to a rootless Docker or one with `userns-remap`, whose files have other owners on the host. "
            "Copy it into a directory with `docker cp --archive`, and mount that directory instead"
        )
    elif not strictpath.is_dir(files):
        obstacle = f"{files} is missing. If it is a link, mount the disk that it leads to"
    stamp = lasting_fingerprint(files) if wants_fingerprint and obstacle is None else None
    return VolumeFacts(str(files), bool(with_data), obstacle, users.of(files), stamp)


def _has_data(engine: Engine, name: str) -> bool:
    """Whether a volume has files, or may have them in a place that is not mounted."""
    files = engine.volume(name) / "_data"
    is_broken_link = files.is_symlink() and not strictpath.exists(files)
    return is_broken_link or engine.device_of(name) is not None or not disks.is_empty(files)


def _directory_facts(path: Path, users: Writers, *, creates: bool) -> DirectoryFacts:
    try:
        exists = strictpath.exists(path)
        if exists and not strictpath.is_dir(path):
            return DirectoryFacts(exists, "it is not a directory")
        if point := engines.missing_disk(path):
            return DirectoryFacts(exists, f"its disk is not mounted at {point}")
        if creates and not exists:
            path.mkdir(DIRECTORY_MODE, parents=True)
    except OSError as error:
        return DirectoryFacts(exists=False, obstacle=error.strerror or str(error))
    return DirectoryFacts(exists or creates, writers=users.of(path))


def _anonymous_volumes(
    of_docker: Sequence[Container], project: str, services: Collection[str]
) -> Iterator[AnonymousVolume]:
    for container in of_docker:
        labels = container.labels
        service = labels.get(containers.SERVICE, "")
        if labels.get(containers.PROJECT) != project or service not in services:
            continue
        if labels.get(containers.ONE_OFF) == "True":
            continue
        for mount in container.mounts:
            if containers.RANDOM_ID.fullmatch(mount.name) and not disks.is_empty(container.source_of(mount)):
                yield AnonymousVolume(mount.name, container.name, service, mount.destination)
