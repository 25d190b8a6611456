"""Reads Docker's containers from the two files that it keeps of each."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final, TypeVar

import msgspec
from msgspec import Struct, field

from steersman_common import strictpath
from steersman_node.volumes.docker.engines import Engine

T = TypeVar("T")
PROJECT: Final = "com.docker.compose.project"
PROJECT_DIRECTORY: Final = "com.docker.compose.project.working_dir"
SERVICE: Final = "com.docker.compose.service"
ONE_OFF: Final = "com.docker.compose.oneoff"
RANDOM_ID: Final = re.compile(r"[0-9a-f]{64}")  # of a container, or the name of an anonymous volume


class Mount(Struct, rename="pascal"):
    """A volume or a bind mount. A volume has a `name`, and may lack its `source`."""

    destination: str
    source: str = ""
    name: str = ""
    is_writable: bool = field(name="RW", default=True)


class _Config(Struct, rename="pascal"):
    image: str = ""
    labels: dict[str, str] | None = None


class _State(Struct, rename="pascal"):
    running: bool = False
    exit_code: int = 0


class _Record(Struct, rename="pascal"):
    """config.v2.json"""

    name: str
    config: _Config
    state: _State
    mount_points: dict[str, Mount] | None = None
    restart_count: int = 0
    has_been_started_before: bool = False
    has_been_manually_stopped: bool = False


class _RestartPolicy(Struct, rename="pascal"):
    name: str = "no"
    maximum_retry_count: int = 0


class _HostConfig(Struct, rename="pascal"):
    """hostconfig.json"""

    restart_policy: _RestartPolicy = field(default_factory=_RestartPolicy)


@dataclass(frozen=True, slots=True)
class Container:
    """A Docker container, running or not. If it `comes_back`, Docker starts it at the next boot."""

    id: str
    name: str
    image: str
    labels: dict[str, str]
    mounts: list[Mount]
    comes_back: bool
    restart_policy: str
    engine: Engine

    def source_of(self, mount: Mount) -> Path:
        """Return the path that has a mount's files. Blocks, and raises OSError."""
        if not mount.name:
            return Path(mount.source)
        device = self.engine.device_of(mount.name) or ""
        is_directory = device.startswith("/") and not device.startswith(("//", "/dev/"))  # not a share or a disk
        return Path(device) if is_directory else self.engine.volume(mount.name) / "_data"


def of_engine(engine: Engine) -> list[Container]:
    """Blocks, and raises OSError."""
    containers = []
    for directory in strictpath.entries(engine.root / "containers"):
        record = _read(directory / "config.v2.json", _Record)
        if record is None:
            continue
        settings = _read(directory / "hostconfig.json", _HostConfig) or _HostConfig()
        container = Container(
            id=directory.name,
            name=record.name.removeprefix("/"),
            image=record.config.image,
            labels=record.config.labels or {},
            mounts=[mount for mount in (record.mount_points or {}).values() if mount.name or mount.source],
            comes_back=engine.can_start and _restarts(record, settings.restart_policy),
            restart_policy=settings.restart_policy.name,
            engine=engine,
        )
        containers.append(container)
    return containers


def _read(file: Path, kind: type[T]) -> T | None:
    """Return None for a file that is gone or damaged. Docker ignores such a container too."""
    try:
        return msgspec.json.decode(file.read_bytes(), type=kind) if strictpath.is_file(file) else None
    except (FileNotFoundError, msgspec.MsgspecError):
        return None


def _restarts(record: _Record, policy: _RestartPolicy) -> bool:
    """Whether the daemon starts a container when it starts itself. Only `unless-stopped` remembers a `docker stop`."""
    if not record.has_been_started_before:
        return False
    if policy.name == "on-failure":
        has_retries = not policy.maximum_retry_count or record.restart_count < policy.maximum_retry_count
        return has_retries and (record.state.running or record.state.exit_code != 0)
    return policy.name == "always" or (policy.name == "unless-stopped" and not record.has_been_manually_stopped)
