"""A host's directories, and the changes that the installer makes to its files."""

from __future__ import annotations

import fcntl
import os
import pwd
import shlex
import stat
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman._files import open_atomically, sync_directory
from steersman_cli.machine.packages import complete_path
from steersman_common import strictpath

FILES: Final = Path(__file__).with_name("files")
DEFAULT_TIMEOUT_S: Final = 300.0
MIN_REQUEST_TIMEOUT_S: Final = 5.0
REQUESTS_PER_WAIT: Final = 10  # a request that hangs must leave time to try again, or to ask another member


class InstallError(Exception):
    """The installation cannot continue. The message says why, and what to do."""


class CommandError(InstallError):
    """A program exited with an error, after it printed `output`."""

    def __init__(self, words: list[str], output: str) -> None:
        super().__init__(f"`{shlex.join(words)}` failed: {output}")
        self.output = output


@dataclass(frozen=True, slots=True)
class Layout:
    """Where Steersman's files are on a host."""

    home: Path = Path("/opt/steersman")
    etc: Path = Path("/etc/steersman")
    data: Path = Path("/var/lib/steersman")
    units: Path = Path("/etc/systemd/system")
    run: Path = Path("/run/steersman-installer")

    @property
    def releases(self) -> Path:
        return self.home / "releases"

    @property
    def current(self) -> Path:
        return self.home / "current"

    @property
    def previous(self) -> Path:
        return self.home / "previous"

    @property
    def announced_restart(self) -> Path:
        """A file that holds the time of the installer's restart announcement, until it is withdrawn."""
        return self.run / "restart-announced"

    @property
    def upgrade_journal(self) -> Path:
        """A file that exists while an upgrade or a rollback is unfinished."""
        return self.home / "upgrade.json"

    @property
    def move_journal(self) -> Path:
        """A file that exists while a move to another address is unfinished."""
        return self.etc / "move.json"

    @property
    def uninstall_journal(self) -> Path:
        """A file that exists from the end of an uninstall's cluster changes until the host's files are removed."""
        return self.etc / "uninstall.json"

    @property
    def cluster_file(self) -> Path:
        """Holds the name and the identity of the cluster that the host belongs to."""
        return self.etc / "cluster"

    @property
    def without_agent(self) -> Path:
        """A marker file on a control host that was told not to run pods."""
        return self.etc / "no-agent"

    @property
    def pki(self) -> Path:
        return self.etc / "pki"

    @property
    def first_start(self) -> Path:
        return self.etc / "first-start"

    @property
    def token(self) -> Path:
        return self.etc / "node" / "token"

    @property
    def member_data(self) -> Path:
        return self.data / "control"

    @property
    def agent_data(self) -> Path:
        return self.data / "node"

    @property
    def volumes(self) -> Path:
        return self.data / "volumes"

    def unit(self, name: str) -> Path:
        return self.units / f"{name}.service"


@dataclass(slots=True)
class Host:
    """The local host, during one run of the installer.

    Before a file changes, the units that read it are marked for a restart. The marks are files, so that the next run
    restarts the units if this run is interrupted.

    Attributes:
        progress: called with each step that was done.
        dry_run: only record what would change.
        changes: the paths and actions that have changed the host.
        timeout_s: the value of --timeout.
    """

    layout: Layout = field(default_factory=Layout)
    progress: Callable[[str], None] = lambda _: None
    dry_run: bool = False
    changes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    timeout_s: float = DEFAULT_TIMEOUT_S
    notices: list[str] = field(default_factory=list)

    @property
    def request_timeout_s(self) -> float:
        """How long to wait for one response of a server."""
        return max(MIN_REQUEST_TIMEOUT_S, self.timeout_s / REQUESTS_PER_WAIT)

    def warn(self, message: str) -> None:
        self.warnings.append(message)
        self.progress(f"warning: {message}")

    def notify(self, message: str) -> None:
        """Report a decision that the user may want to change. Unlike progress, the playbooks show it too."""
        self.notices.append(message)
        self.progress(message)

    def change(self, description: object, restart: Sequence[str] = ()) -> bool:
        """Record a change; return whether to carry it out."""
        self.changes.append(str(description))
        if self.dry_run:
            return False
        for unit in restart:
            self.layout.run.mkdir(parents=True, exist_ok=True, mode=0o700)
            self._mark(unit).touch()
        return True

    def needs_restart(self, unit: str) -> bool:
        return strictpath.exists(self._mark(unit))

    def restarted(self, unit: str) -> None:
        self._mark(unit).unlink(missing_ok=True)

    def _mark(self, unit: str) -> Path:
        return self.layout.run / f"restart-{unit}"

    def write(
        self, path: Path, content: str | bytes, *, mode: int = 0o644, owner: str = "", restart: Sequence[str] = ()
    ) -> None:
        """Give a file this content, mode and owner."""
        content = content.encode() if isinstance(content, str) else content
        if strictpath.is_file(path) and not path.is_symlink() and path.read_bytes() == content:
            self._set_access(path, mode, owner)
        elif self.change(path, restart):
            with open_atomically(path, mode, durable=True, owner=_ids(owner)) as file:
                file.write(content)

    def directory(self, path: Path, *, mode: int | None = None, owner: str = "") -> None:
        """Create a directory. Without `mode`, an existing directory keeps its mode and owner."""
        if not strictpath.is_dir(path):
            if not self.change(path):
                return
            path.mkdir(parents=True, mode=mode or 0o755)
        if mode is not None:
            self._set_access(path, mode, owner)

    def link(self, path: Path, target: Path, restart: Sequence[str] = ()) -> None:
        if not (path.is_symlink() and path.readlink() == target) and self.change(path, restart):
            temporary = path.with_name(f".{path.name}.new")
            temporary.unlink(missing_ok=True)
            temporary.symlink_to(target)
            temporary.replace(path)
            sync_directory(path.parent)

    def remove(self, path: Path, restart: Sequence[str] = ()) -> None:
        if os.path.lexists(path) and self.change(path, restart):
            path.unlink()

    def _set_access(self, path: Path, mode: int, owner: str) -> None:
        status, ids = path.stat(), _ids(owner)
        if (status.st_uid, status.st_gid, stat.S_IMODE(status.st_mode)) != (*ids, mode) and self.change(path):
            os.chown(path, *ids)
            path.chmod(mode)

    @contextmanager
    def locked(self) -> Iterator[None]:
        """Hold the installer's lock, with a umask that lets the member's user read new files. Raises InstallError."""
        self.layout.run.mkdir(parents=True, exist_ok=True, mode=0o700)
        with (self.layout.run / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise InstallError("another installation is running on this host: wait until it ends") from None
            umask = os.umask(0o022)
            try:
                yield
            finally:
                os.umask(umask)


def prepare_environment() -> None:
    """Complete the PATH, and make gRPC bypass HTTP proxies. Package managers still use the proxy variables."""
    complete_path()
    os.environ["no_grpc_proxy"] = "0.0.0.0/0,::/0"  # noqa: SIM112 - gRPC's spelling


def _ids(owner: str) -> tuple[int, int]:
    if not owner:
        return os.geteuid(), os.getegid()
    account = pwd.getpwnam(owner)
    return account.pw_uid, account.pw_gid


def run(*command: str | Path, check: bool = True) -> str:
    """Run a program, and return its standard output. Raises InstallError if it fails, unless `check` is off."""
    words = [str(word) for word in command]
    # An emulated or very busy host answers systemctl late.
    environment = {**os.environ, "LC_ALL": "C.UTF-8", "SYSTEMD_BUS_TIMEOUT": "120"}
    try:
        done = subprocess.run(
            words,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            env=environment,
            check=False,
        )
    except OSError as error:
        if check:
            raise InstallError(f"cannot run {words[0]}: {error.strerror}") from None
        return ""
    if check and done.returncode != 0:
        raise CommandError(words, (done.stderr or done.stdout).strip()[-2000:])
    return done.stdout
