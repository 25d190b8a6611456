"""Runs restic, which encrypts, deduplicates and stores the backups.

Only features of restic 0.14 are used, because Debian 12 has that version. restic reads its own environment variables,
such as the credentials for S3, so every storage backend of restic works.

Reading takes no lock, so backups can be listed and restored from a repository that is full, read-only or locked.
"""

from __future__ import annotations

import hashlib
import json
import os
import re
import select
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import IO, Any, Final, TypeVar

from steersman._files import memfd_create
from steersman._streamframes import enlarge_pipe
from steersman_common import strictpath
from steersman_common.volumes.mountpoints import FSTAB, unmounted_in_fstab
from steersman_storage.backup.repository import damage, ownership, rawfiles, runs, snapshotlist
from steersman_storage.backup.repository.errors import (
    BackupError,
    LockedError,
    LostDataError,
    NoSpaceError,
    ResticError,
)
from steersman_storage.backup.repository.unlocking import RepositoryLocks

__all__ = [
    "NAME_REPOSITORY",
    "PROBE_TIMEOUT_S",
    "BackupError",
    "LockedError",
    "LostDataError",
    "NoSpaceError",
    "Restic",
    "ResticError",
    "Upload",
]

T = TypeVar("T")

NAME_REPOSITORY: Final = (
    "name the backup repository with --repo or RESTIC_REPOSITORY: a directory, sftp:USER@HOST:/PATH or "
    "s3:https://HOST/BUCKET"
)
PASSWORD_VARIABLES: Final = ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND")
IGNORED_VARIABLES: Final = (
    "RESTIC_REPOSITORY_FILE",
    "RESTIC_HOST",  # would hide all backups, because their host is the cluster's name
    "RESTIC_PROGRESS_FPS",  # would fill restic's output pipe during an upload
)
ALREADY_EXISTS: Final = re.compile("config (file )?already (exists|initialized)")  # each backend has its own wording
BUCKET_DENIED: Final = "BucketExists: Access Denied"  # restic 0.14 with a key that is limited to a prefix (restic#4085)
PROBE_TIMEOUT_S: Final = 45.0
NO_SPACE: Final = re.compile(
    "no space left|not enough space|(quota|storage cap) exceeded|insufficient storage", re.IGNORECASE
)
TEMPORARY_FILE: Final = re.compile("restic-(temp-pack|check-cache)-")
REMOTE: Final = re.compile("(sftp|s3|rest|swift|b2|azure|gs|rclone):")
LOCKED: Final = "repository is already locked"
UNLOCK_HINT: Final = "the `unlock` command can be used to remove stale locks"
LOCK_WAIT_S: Final = 60  # how long to wait for another process to release its lock
LOCK_POLL_S: Final = 5
EXCLUSIVE_COMMANDS: Final = ("check", "forget", "prune", "tag")
WATCH_S: Final = 0.1  # restic waits twice as long between writing its lock and starting its work
NO_REPOSITORY: Final = re.compile(
    "unable to open config file.{0,1000}(no such file|does not exist|cannot find)", re.IGNORECASE
)
NO_KEY: Final = "wrong password or no key found"
NO_SFTP: Final = "unable to start the sftp session"
SSH_MESSAGE: Final = "subprocess ssh:"
STACK_FRAME: Final = re.compile(r"(github\.com/|golang\.org/|runtime\.|main\.)\S+$|\S+\.(go|s):\d+$")
STOP_S: Final = 10.0  # how long an interrupted restic may take to remove its lock
ERROR_LINES: Final = 12  # how many of restic's last messages an error quotes
KEPT_LINES: Final = 100_000  # `restic check` prints a line for each lost piece of data
# restic 0.14 tries for a minute to load a file that does not exist. Newer versions give up at once.
RETRIES_MISSING_FILE: Final = re.compile(r"Load\(<(data|lock)/.{0,200} retrying .{0,1000}(no such file|does not exist)")
REPAIR_COMMAND_SINCE: Final = (0, 16)


@dataclass(slots=True)
class Upload:
    """A file that is being written to the repository. `snapshot` and `added` (bytes) are set when it is complete."""

    stream: IO[bytes]
    snapshot: str = ""
    added: int = 0


@dataclass(frozen=True, slots=True)
class Restic:
    """A repository. `warn` gets restic's messages about requests that it retries, which can go on for minutes."""

    repository: str
    password_file: Path | None = None
    flags: Sequence[str] = ()
    warn: Callable[[str], None] = field(default=lambda _message: None)
    scope: str = ""  # a tag that is added to new snapshots; snapshots without it are not listed, and so never pruned
    check_room: Callable[[int], None] = field(default=lambda _file_bytes: None)  # stops an upload (see `room`)
    spare_bytes: Callable[[], int] | None = None  # how much may be added to a repository on a node's disk
    inform: Callable[[str], None] = field(
        default=lambda _message: None
    )  # gets a prune's notes, such as the freed space
    records: Path = field(default_factory=runs.default_directory)  # must outlive this process (see `runs`)
    server_files: rawfiles.RawFiles | None = None
    _last_list: snapshotlist.LastList = field(default_factory=snapshotlist.LastList, compare=False, repr=False)
    _sizes: dict[tuple[str, str], int] = field(default_factory=dict, compare=False, repr=False)  # by repository and ID

    def __post_init__(self) -> None:
        if shutil.which("restic") is None:
            raise BackupError(
                "backups need the program restic, which is not on the PATH. Install it on this machine, for example with "
                "`sudo apt install restic`, `sudo dnf install restic` or `brew install restic`"
            )
        if not self.repository:
            raise BackupError(NAME_REPOSITORY)
        if self.password_file is None and not any(map(os.environ.get, PASSWORD_VARIABLES)):
            raise BackupError(
                "backups are encrypted: give the password with --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD. "
                "Keep a copy of it outside the cluster, because no backup can be read without it"
            )

    @property
    def display_name(self) -> str:
        """The repository without the password that its URL may have."""
        return _without_passwords(self.repository)

    @property
    def directory(self) -> Path | None:
        """The repository's directory, or None if it is on a server."""
        return None if REMOTE.match(self.repository) else Path(self.repository.removeprefix("local:")).absolute()

    @property
    def unscoped(self) -> Restic:
        return replace(self, scope="")

    @property
    def _files(self) -> rawfiles.RawFiles | None:
        return self.server_files if self.directory is None else rawfiles.Directory(self.directory)

    @property
    def _locks(self) -> RepositoryLocks:
        name = str(self.directory or self.display_name)
        return RepositoryLocks(name, self.directory, self.records, self._query, self._files)

    def ensure_repository(self) -> bool:
        """Create the repository if it does not exist. Returns whether it was created."""
        if self.create_if_missing():
            return True
        self.locked_snapshots()
        return False

    def create_if_missing(self) -> bool:
        """Like `ensure_repository`, but without opening a repository that exists."""
        with suppress(OSError):  # restic reports a directory that cannot be read
            if self.directory is not None and strictpath.exists(self.directory / "config"):
                return False
        self._check_mounted()
        # Try `init` first. Opening the repository makes newer versions of restic retry for 15 minutes if an S3 bucket
        # does not exist.
        try:
            self.run("init")
        except ResticError as error:
            if BUCKET_DENIED in str(error):
                self._check_exists(error)
            elif not ALREADY_EXISTS.search(str(error)):
                raise
            return False
        return True

    def _check_exists(self, refusal: ResticError) -> None:
        """Raise ResticError unless a repository that `init` may not look for can be opened."""
        try:
            self.read_config(PROBE_TIMEOUT_S)
        except ResticError as error:
            raise ResticError(
                f"{refusal} Check the access key. If it is limited to a prefix, create the repository with restic 0.15 "
                f"or newer. Opening it failed too: {error}"
            ) from None

    def _check_mounted(self) -> None:
        """Raise BackupError if a new repository would be below an empty mount point."""
        with suppress(OSError):  # restic reports a directory that cannot be read
            if self.directory is not None and (point := unmounted_in_fstab(self.directory)):
                raise BackupError(
                    f"the disk of {self.display_name} is not mounted at {point}: mount it, or remove it from {FSTAB}"
                )

    def check_writable(self) -> None:
        """Raise BackupError if the repository is a read-only directory, to which restic would try to write for minutes."""
        if self.directory is not None and not os.access(self.directory / "snapshots", os.W_OK):
            raise BackupError(f"{self.display_name} is read-only")

    def run(self, *arguments: str) -> bytes:
        """The output of a restic command. If the repository is locked, this removes dead locks and waits for others."""
        if not _takes_lock(arguments):
            return self._output(arguments)
        return self.when_unlocked(lambda: self.run_once(*arguments))

    def when_unlocked(self, action: Callable[[], T]) -> T:
        """Repeat an action while it raises LockedError."""
        for attempt in range(LOCK_WAIT_S // LOCK_POLL_S):
            with suppress(LockedError):
                return action()
            if attempt == 1:
                self.warn(f"another process has locked the repository: waiting for up to {LOCK_WAIT_S} s")
            if attempt:
                time.sleep(LOCK_POLL_S)
        return action()

    def run_once(self, *arguments: str) -> bytes:
        """Like `run` for a command that takes a lock, but raises LockedError instead of waiting."""
        self._locks.make_way(exclusive=arguments[0] in EXCLUSIVE_COMMANDS)
        return self._output(arguments)

    def _output(self, arguments: Sequence[str], source: IO[bytes] | None = None, timeout_s: float = 0) -> bytes:
        content = b""
        try:
            with self._process(arguments, source, timeout_s) as (_, output):
                content = output.read()
        except ResticError as error:
            error.output = content
            raise
        return content

    def _query(self, arguments: Sequence[str], timeout_s: float) -> bytes:
        return self._output(arguments, timeout_s=timeout_s)

    def read_config(self, timeout_s: float) -> bytes:
        """The repository's configuration. Unlike `run`, this does not wait long for a server."""
        return self._query(("cat", "config", "--no-lock"), timeout_s)

    @contextmanager
    def read_lock(self, snapshot: str, file: str, timeout_s: float) -> Iterator[None]:
        """Hold a shared lock, which keeps prunes out. Raises LockedError, ResticError.

        restic has no command for that, so it prints a file that is larger than a pipe's buffer, and nobody reads it.
        """
        self._locks.make_way(exclusive=False)
        with ExitStack() as stack:
            _, output = stack.enter_context(self._process(("dump", snapshot, f"/{file}")))
            if not select.select([output], [], [], timeout_s)[0]:
                raise ResticError(f"{self.display_name} was not locked within {timeout_s:g} s")
            if not output.read(1):
                stack.close()  # raises the reason
            yield
            with suppress(ResticError):  # restic is done with a small file, or was killed
                output.read()
                stack.close()

    def snapshots(self, *tags: str) -> list[dict[str, Any]]:
        """The restic snapshots with any of these tags. Without tags, this lists all snapshots, also of other scopes."""
        stored = self._last_list.recall(self.repository, self._snapshot_files())
        if stored is None:
            stored = self._list_snapshots("--no-lock")
        return self.select(stored, *tags)

    def select(self, stored: Sequence[dict[str, Any]], *tags: str) -> list[dict[str, Any]]:
        """Like `snapshots`, but from an earlier list of all snapshots."""
        return snapshotlist.with_tags(stored, [f"{tag},{self.scope}" if self.scope else tag for tag in tags])

    def locked_snapshots(self, *tags: str) -> list[dict[str, Any]]:
        """Like `snapshots`, but in any scope. This checks the password, and that the repository can be locked."""
        return snapshotlist.with_tags(self._list_snapshots(), tags)

    def _list_snapshots(self, *flags: str) -> list[dict[str, Any]]:
        output = self.run("snapshots", *flags, "--json")
        self._last_list.remember(self.repository, output)
        return json.loads(output) or []

    def snapshot_ids(self) -> set[str]:
        """The IDs of all restic snapshots, in any scope."""
        ids = self._snapshot_files()
        return set(self.run("list", "snapshots", "--no-lock").decode().split()) if ids is None else ids

    def _snapshot_files(self) -> set[str] | None:
        """The same IDs, or None if only restic can tell."""
        with suppress(OSError):
            if self._files is not None:
                return self._files.ids("snapshots")
        return None

    def sizes(self, tag: str, snapshot_ids: Sequence[str]) -> dict[str, int]:
        """The number of bytes in some restic snapshots with this tag, by ID. It is 0 for an unreadable snapshot.

        A snapshot never changes, so restic is asked only if one of them is new to this object.
        """
        if any((self.repository, snapshot_id) not in self._sizes for snapshot_id in snapshot_ids):
            for result in json.loads(self.run("find", "--no-lock", "--json", "--tag", tag, "*")):
                size = sum(file.get("size", 0) for file in result["matches"])
                self._sizes[self.repository, result["snapshot"]] = size
        return {snapshot_id: self._sizes.get((self.repository, snapshot_id), 0) for snapshot_id in snapshot_ids}

    @contextmanager
    def upload(
        self, file: str, host: str, tags: Sequence[str], *, atomic: bool = False, timeout_s: float = 0
    ) -> Iterator[Upload]:
        """Store one file as a restic snapshot.

        If this process is killed, restic sees the end of its input and stores a truncated file. `atomic` prevents that:
        the file is buffered in memory, and restic starts when it is complete.
        """
        tagged = [f"--tag={tag}" for tag in (*tags, self.scope) if tag]
        arguments = ("backup", "--json", "--quiet", "--stdin", f"--stdin-filename={file}", f"--host={host}", *tagged)
        if forbidden := self._locks.forbidden():  # restic 0.14 would ignore another user's prune
            raise self._locks.unreadable_error(forbidden[0])
        if atomic:
            with _anonymous_file() as buffer:
                yield (upload := Upload(buffer))
                buffer.flush()
                buffer.seek(0)
                report = self._output(arguments, buffer, timeout_s)
        else:
            with self._process(arguments, timeout_s=timeout_s) as (stream, output):
                enlarge_pipe(stream.fileno())
                yield (upload := Upload(stream))
                stream.close()
                report = output.read()
        messages = [json.loads(line) for line in report.splitlines() if line.startswith(b"{")]
        summary = next((message for message in messages if message.get("message_type") == "summary"), None)
        if summary is None:
            raise ResticError(f"restic did not confirm that it stored {file}")
        upload.snapshot, upload.added = summary["snapshot_id"], summary["data_added"]

    @contextmanager
    def download(self, snapshot: str, file: str) -> Iterator[IO[bytes]]:
        """A stored file, to be read to its end. Raises LostDataError if it is damaged, and otherwise ResticError."""
        try:
            with self._process(("dump", "--no-lock", snapshot, f"/{file}")) as (_, output):
                enlarge_pipe(output.fileno())
                yield output
        except ResticError as error:
            if self._is_lost_data(error):
                raise LostDataError(str(error)) from None
            raise

    def _is_lost_data(self, error: ResticError) -> bool:
        """A pack file that could not be loaded is lost only if a later check finds it in the index and not in storage."""
        if damage.shows_lost_data(error.messages):
            return True
        with suppress(ResticError):
            if packs := damage.unread_packs(error.messages):
                return not packs.isdisjoint(self.check().packs)
        return False

    def check(self) -> damage.Findings:
        """Check the repository's structure. Raises ResticError if that fails without evidence of damage."""
        try:
            self.run("check", "--no-lock")  # an exclusive lock would make a running backup fail
        except ResticError as error:
            if (found := damage.findings(error.messages)).is_damaged:
                return found
            raise
        return damage.Findings()

    def packs(self) -> list[str]:
        """The IDs of the pack files in storage, which hold all data."""
        return rawfiles.ID.findall(self.run("list", "packs", "--no-lock").decode())

    def pack_matches_id(self, pack_id: str) -> bool:
        """Whether a pack file can be downloaded, and has its ID as checksum. restic itself only warns if it has not."""
        with suppress(OSError):
            if self._files is not None:
                return self._files.pack_checksum(pack_id) == pack_id
        try:
            content = self.run("cat", "pack", "--no-lock", "--no-cache", pack_id)
        except ResticError:
            return False
        return hashlib.sha256(content).hexdigest() == pack_id

    def index_repair_command(self) -> list[str]:
        """The name that the installed restic has for the command that rebuilds the index."""
        version = re.search(rb"restic (\d+)\.(\d+)", self.run("version"))
        is_old = version is not None and (int(version[1]), int(version[2])) < REPAIR_COMMAND_SINCE
        return ["rebuild-index"] if is_old else ["repair", "index"]

    @contextmanager
    def _process(
        self, arguments: Sequence[str], source: IO[bytes] | None = None, timeout_s: float = 0
    ) -> Iterator[tuple[IO[bytes], IO[bytes]]]:
        """Yields restic's standard input, which is `source` or a pipe, and its output. Raises ResticError if it fails."""
        environment = {name: value for name, value in os.environ.items() if name not in IGNORED_VARIABLES}
        environment["RESTIC_REPOSITORY"] = self.repository
        if self.password_file is not None:
            environment = {name: value for name, value in environment.items() if name not in PASSWORD_VARIABLES}
            environment["RESTIC_PASSWORD_FILE"] = str(self.password_file)
        pipe = subprocess.PIPE
        record = runs.Record(self.records if _takes_lock(arguments) else None)
        try:
            process = subprocess.Popen(
                ("restic", *self.flags, *arguments),
                stdin=source or pipe,
                stdout=pipe,
                stderr=pipe,
                env=environment,
                pass_fds=record.descriptors,
            )
        except OSError:
            record.close(may_have_left_lock=False)
            raise
        record.start(self._locks.repository, process.pid)
        has_ended = threading.Event()
        forbidden: list[str] = []
        watcher = threading.Thread(
            target=self._watch, args=(process, arguments[0], record, has_ended, forbidden), daemon=True
        )
        watcher.start()
        stdin = source or process.stdin
        assert stdin is not None
        assert process.stdout is not None
        messages: deque[str] = deque(maxlen=KEPT_LINES)
        reader = threading.Thread(target=self._read_messages, args=(process, arguments[0], messages), daemon=True)
        reader.start()

        def give_up() -> None:
            messages.append(f"no answer within {timeout_s:g} s")
            process.kill()

        timer = threading.Timer(timeout_s, give_up)
        if timeout_s:
            timer.start()
        try:
            yield stdin, process.stdout
        except BrokenPipeError:  # restic has exited, and its own message says why
            if not process.wait():
                raise
        except BaseException:
            _interrupt(process)
            raise
        finally:
            with suppress(OSError):
                stdin.close()
            process.stdout.close()
            process.wait()
            timer.cancel()
            reader.join(STOP_S)
            has_ended.set()
            watcher.join()
            record.close(may_have_left_lock=bool(process.returncode) and not any(LOCKED in line for line in messages))
            if "--no-lock" not in arguments:
                self._return_files_to_owner()
        if forbidden:
            raise self._locks.unreadable_error(forbidden[0])
        if process.returncode:
            lines = list(map(_plain, messages))
            error = self._error(arguments[0], " ".join(lines[-ERROR_LINES:]) or f"exit code {process.returncode}")
            error.messages = lines
            raise error

    def _watch(
        self,
        process: subprocess.Popen[bytes],
        command: str,
        record: runs.Record,
        has_ended: threading.Event,
        forbidden: list[str],
    ) -> None:
        """Keep the record current. Stop a prune if another user has locked the repository while restic was starting."""
        while not has_ended.wait(WATCH_S) and process.poll() is None:
            record.touch()
            if command == "prune" and (lock_ids := self._locks.forbidden()):
                forbidden += lock_ids
                _interrupt(process)

    def _return_files_to_owner(self) -> None:
        try:
            ownership.return_to_owner(Path(self.repository.removeprefix("local:")))
        except OSError as error:
            self.warn(
                f"new files in {self.display_name} may still belong to root ({error.strerror}). Give them to the "
                "repository's owner with `chown -R`"
            )

    def _error(self, command: str, reason: str) -> ResticError:
        if NO_KEY in reason:
            return ResticError(
                f"wrong password for the repository {self.display_name}: give the password that it was created with, "
                "in --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD"
            )
        if NO_REPOSITORY.search(reason):
            return ResticError(
                f"there is no backup repository at {self.display_name}: check --repo or RESTIC_REPOSITORY, or make "
                "the first backup with `steer backup create`"
            )
        if damage.PRUNE_REFUSED in reason:
            return ResticError(
                f"restic frees no space on {self.display_name} while a backup there lacks data. Run `steer backup "
                f"verify`, and see {damage.MANUAL}"
            )
        failure = f"restic {command} failed on {self.display_name}: {reason}"
        if LOCKED in reason:
            return LockedError(
                f"{failure.replace(UNLOCK_HINT, '').rstrip()}. Repeat the command when that process has finished. If it "
                "was killed, its lock expires after 30 minutes. Do not run `restic unlock` while any process uses the "
                "repository, because it can remove a running backup's lock"
            )
        if NO_SPACE.search(reason) and TEMPORARY_FILE.search(reason):
            return NoSpaceError(f"{failure}. That is a temporary file: free space there, or set TMPDIR to another disk")
        if NO_SPACE.search(reason):
            return NoSpaceError(
                f"{failure}. Add space there, or delete old backups with `steer backup prune --keep N`, which needs a "
                "few megabytes itself. Never delete files inside the repository"
            )
        if damage.CORRUPT_INDEX.search(reason):
            failure += f". The index is corrupt. Rebuilding it loses no data: see {damage.MANUAL}"
        if NO_SFTP in reason and SSH_MESSAGE not in reason:  # restic loses the message if ssh exits quickly
            failure += ". Check that the server is reachable, that its host key is known, and that it accepts your key"
        return ResticError(failure)

    def _read_messages(self, process: subprocess.Popen[bytes], command: str, messages: deque[str]) -> None:
        assert process.stderr is not None
        with process.stderr as stream:
            for raw_line in stream:
                line = _without_passwords(raw_line.decode(errors="replace").strip())  # restic quotes the address
                if command in ("cat", "check", "dump") and RETRIES_MISSING_FILE.match(line):
                    messages.append(re.sub(r", retrying after \S+", ":", line))
                    _interrupt(process)
                    return
                elif "retrying" in line:
                    self.warn(f"restic: {line}")
                elif line and not STACK_FRAME.match(line):
                    messages.append(line)


def _without_passwords(text: str) -> str:
    return re.sub(r"(://[^/:@]*):[^/]*@", r"\1@", text)


def _takes_lock(arguments: Sequence[str]) -> bool:
    return "--no-lock" not in arguments and arguments[0] not in ("init", "version")


def _anonymous_file() -> IO[bytes]:
    """A file that a child process can inherit. On Linux it is in memory, which keeps private keys off the disk."""
    return os.fdopen(memfd_create("backup"), "w+b") if sys.platform == "linux" else tempfile.TemporaryFile()


def _plain(line: str) -> str:
    """Extract the message from a line of restic's error output, which is JSON in newer versions."""
    with suppress(ValueError, KeyError, TypeError):
        line = " ".join(json.loads(line)["message"].split())
    return line.removeprefix("Fatal: ")


def _interrupt(process: subprocess.Popen[bytes]) -> None:
    """Stop restic before its input closes, or it would store the truncated file."""
    if sys.platform == "win32":
        process.terminate()
        return
    process.send_signal(signal.SIGINT)
    try:
        process.wait(STOP_S)
    except subprocess.TimeoutExpired:
        process.kill()
