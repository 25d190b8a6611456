"""Finds the data directories of the Docker Engines on this host. All functions block, and raise OSError.

The directory is `data-root`, from the flags of the daemon or from its configuration file. The flags of a daemon that is
not running are in its unit. Docker's snap and rootless daemons have directories of their own.
"""

from __future__ import annotations

import json
import os
import pwd
import re
import shutil
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_common import strictpath
from steersman_common.volumes import mountpoints
from steersman_node.volumes.files import disks

DEFAULT_ROOT: Final = Path("/var/lib/docker")
CONFIGURATION: Final = Path("/etc/docker/daemon.json")
UNITS: Final = (Path("/usr/lib/systemd/system"), Path("/etc/systemd/system"))
UNIT_VARIABLES: Final = (Path("/etc/default/docker"), Path("/etc/sysconfig/docker"))
SNAP_ROOT: Final = Path("/var/snap/docker/common/var-lib-docker")
SNAP_CONFIGURATION: Final = Path("/var/snap/docker/current/config/daemon.json")
SUBORDINATE_IDS: Final = Path("/etc/subuid")
_ROOT_FLAG: Final = re.compile(r"""(?:^|[\s"'=])(?:--data-root|--graph|-g)[=\s]+["']?(/[^\s"']+)""")
_CONFIGURATION_FLAG: Final = re.compile(r"""--config-file[=\s]+["']?(/[^\s"']+)""")
_REMAPPED: Final = re.compile(r"\d+\.\d+")  # `userns-remap` keeps its data in such a subdirectory


@dataclass(frozen=True, slots=True)
class Engine:
    """The data of one Docker Engine.

    Attributes:
        can_start: its daemon runs or is installed, so its restart policies matter.
        shifts_owners: its files have other owners on the host than in its containers.
    """

    root: Path
    can_start: bool = True
    shifts_owners: bool = False

    def volume(self, name: str) -> Path:
        """Return the directory that has a volume's options, and its files in `_data`."""
        return self.root / "volumes" / name

    def device_of(self, name: str) -> str | None:
        """Return what Docker mounts on a volume that has `driver_opts`, such as a directory or an NFS export."""
        return _settings_in(self.volume(name) / "opts.json").get("MountDevice") or None


def find() -> list[Engine]:
    """Return the engines that have data."""
    running = [_root_of(flags) for flags in _running_daemons()]
    is_installed = shutil.which("dockerd") is not None
    roots = dict.fromkeys(running, True) or {_root_of(_flags_in_unit()): is_installed}
    roots.setdefault(_configured_root(SNAP_CONFIGURATION) or SNAP_ROOT, strictpath.exists(SNAP_CONFIGURATION))
    engines = []
    for root, can_start in roots.items():
        _check_present(root, is_expected=can_start and root not in (DEFAULT_ROOT, SNAP_ROOT))
        engines.append(Engine(root, can_start))
        for entry in strictpath.entries(root):
            if _REMAPPED.fullmatch(entry.name):
                engines.append(Engine(entry, can_start, shifts_owners=True))
    engines = [engine for engine in engines if strictpath.is_dir(engine.root / "volumes")]
    return [*engines, *(Engine(root, is_installed, shifts_owners=True) for root in _rootless_roots())]


def _check_present(root: Path, *, is_expected: bool) -> None:
    """Raise OSError if Docker's directory is on a disk that is not mounted. Its volumes are then unknown."""
    if point := missing_disk(root):
        raise OSError(f"the disk of Docker's directory {root} is not mounted at {point}")
    if is_expected and disks.is_empty(root):
        raise OSError(f"Docker's data-root {root} is missing or empty: mount its disk, or remove that setting")


def missing_disk(directory: Path) -> Path | None:
    """Return the mount point of the disk that an empty or missing directory belongs on, if it is not mounted."""
    if not disks.is_empty(directory):
        return None
    return mountpoints.unmounted_in_fstab(directory) or mountpoints.unmounted_in_units(directory)


def _root_of(flags: str) -> Path:
    if roots := _ROOT_FLAG.findall(flags):
        return Path(roots[-1])
    files = _CONFIGURATION_FLAG.findall(flags)
    return _configured_root(Path(files[-1]) if files else CONFIGURATION) or DEFAULT_ROOT


def _configured_root(file: Path) -> Path | None:
    settings = _settings_in(file)
    root = settings.get("data-root") or settings.get("graph")
    return Path(root) if root else None


def _settings_in(file: Path) -> dict[str, str]:
    """Return the values of a JSON object that are strings."""
    try:
        settings = json.loads(_text_of(file).removeprefix("\ufeff").strip() or "{}")
        return {key: value for key, value in settings.items() if isinstance(value, str)}
    except (ValueError, AttributeError, RecursionError) as error:
        raise OSError(f"Docker's settings in {file} are not valid: {error}") from None


def _text_of(file: Path) -> str:
    return os.fsdecode(file.read_bytes()) if strictpath.is_file(file) else ""


def _running_daemons() -> Iterator[str]:
    """Yield the command lines of the host's own daemons. One in a container or a snap sees other directories."""
    for process in Path("/proc").glob("[0-9]*"):
        with suppress(FileNotFoundError, ProcessLookupError, PermissionError):
            is_daemon = (process / "comm").read_bytes() == b"dockerd\n" and process.stat().st_uid == 0
            if is_daemon and (process / "root").samefile("/"):
                yield os.fsdecode((process / "cmdline").read_bytes()).replace("\0", " ")


def _flags_in_unit() -> str:
    """Return the lines that can hold the daemon's flags. Later ones override earlier ones."""
    files = [directory / "docker.service" for directory in UNITS]
    for directory in UNITS:
        files += sorted(file for file in strictpath.entries(directory / "docker.service.d") if file.suffix == ".conf")
    lines = (line for file in (*files, *UNIT_VARIABLES) for line in _text_of(file).splitlines())
    return "\n".join(line for line in lines if not line.lstrip().startswith(("#", ";")))


def _rootless_roots() -> Iterator[Path]:
    """Only users with subordinate IDs can run a daemon. Looking into every home could mount hundreds of them."""
    for user in sorted({line.partition(":")[0] for line in _text_of(SUBORDINATE_IDS).splitlines()}):
        with suppress(KeyError, OSError, ValueError):  # no user's home or settings may stop the search
            home = Path((pwd.getpwuid(int(user)) if user.isdecimal() else pwd.getpwnam(user)).pw_dir)
            root = _configured_root(home / ".config/docker/daemon.json") or home / ".local/share/docker"
            if strictpath.is_dir(root / "volumes"):
                yield root
