"""Runs restic, which encrypts, deduplicates and stores the backups.

Only features of restic 0.14 are used, because Debian 12 has that version. restic reads its own environment variables,
such as the credentials for S3, so every storage backend of restic works.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO, Any, Final

PASSWORD_VARIABLES: Final = ("RESTIC_PASSWORD", "RESTIC_PASSWORD_FILE", "RESTIC_PASSWORD_COMMAND")
ALREADY_EXISTS: Final = re.compile("config file already exists|config already initialized")  # errors of `restic init`
NO_REPOSITORY: Final = re.compile(
    "unable to open config file.*(no such file|does not exist|cannot find)", re.IGNORECASE
)
NO_KEY: Final = "wrong password or no key found"
STOP_S: Final = 10.0  # for an interrupted restic to remove its lock
ERROR_LINES: Final = 12


class BackupError(Exception):
    """A backup operation failed or was refused. The message says why, and what to do."""


class ResticError(BackupError):
    """restic failed."""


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

    def __post_init__(self) -> None:
        if shutil.which("restic") is None:
            raise BackupError(
                "backups need the program restic, which is not on the PATH. Install it on this machine, for example with "
                "`sudo apt install restic`, `sudo dnf install restic` or `brew install restic`"
            )
        if not self.repository:
            raise BackupError(
                "name the backup repository with --repo or RESTIC_REPOSITORY: a directory, sftp:USER@HOST:/PATH or "
                "s3:https://HOST/BUCKET"
            )
        if self.password_file is None and not any(map(os.environ.get, PASSWORD_VARIABLES)):
            raise BackupError(
                "backups are encrypted: give the password with --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD. "
                "Keep a copy of it outside the cluster, because no backup can be read without it"
            )

    @property
    def display_name(self) -> str:
        """The repository without the password that its URL may have."""
        return re.sub(r"(://[^/:@]*):[^/]*@", r"\1@", self.repository)

    def ensure_repository(self) -> bool:
        """Create the repository if it does not exist. Returns whether it was created."""
        # Opening it first would not do: newer versions retry for 15 minutes if an S3 bucket does not exist.
        try:
            self.run("init")
        except ResticError as error:
            if ALREADY_EXISTS.search(str(error)):
                self.run("cat", "config", "--no-lock")  # `init` does not check the password
                return False
            raise
        return True

    def run(self, *arguments: str) -> bytes:
        """The output of a restic command."""
        with self._process(arguments) as (_, output):
            return output.read()

    def snapshots(self, tag: str) -> list[dict[str, Any]]:
        """The restic snapshots with this tag."""
        return json.loads(self.run("snapshots", "--json", "--tag", tag)) or []

    @contextmanager
    def upload(self, file: str, host: str, tags: Sequence[str]) -> Iterator[Upload]:
        """Store one file as a restic snapshot."""
        tagged = [f"--tag={tag}" for tag in tags]
        arguments = ("backup", "--json", "--quiet", "--stdin", f"--stdin-filename={file}", f"--host={host}", *tagged)
        with self._process(arguments) as (stream, output):
            upload = Upload(stream)
            yield upload
            stream.close()
            messages = [json.loads(line) for line in output if line.startswith(b"{")]
        summary = next((message for message in messages if message.get("message_type") == "summary"), None)
        if summary is None:
            raise ResticError(f"restic did not confirm that it stored {file}")
        upload.snapshot, upload.added = summary["snapshot_id"], summary["data_added"]

    @contextmanager
    def download(self, snapshot: str, file: str) -> Iterator[IO[bytes]]:
        """A stored file, to be read to its end."""
        with self._process(("dump", snapshot, f"/{file}")) as (_, output):
            yield output

    @contextmanager
    def _process(self, arguments: Sequence[str]) -> Iterator[tuple[IO[bytes], IO[bytes]]]:
        """Yields restic's standard input and output. Raises ResticError if it fails."""
        environment = {**os.environ, "RESTIC_REPOSITORY": self.repository}
        environment.pop("RESTIC_REPOSITORY_FILE", None)
        if self.password_file is not None:
            environment = {name: value for name, value in environment.items() if name not in PASSWORD_VARIABLES}
            environment["RESTIC_PASSWORD_FILE"] = str(self.password_file)
        pipe = subprocess.PIPE
        process = subprocess.Popen(
            ("restic", *self.flags, *arguments), stdin=pipe, stdout=pipe, stderr=pipe, env=environment
        )
        assert process.stdin is not None
        assert process.stdout is not None
        messages: deque[str] = deque(maxlen=ERROR_LINES)
        reader = threading.Thread(target=self._read_messages, args=(process.stderr, messages), daemon=True)
        reader.start()
        try:
            yield process.stdin, process.stdout
        except BrokenPipeError:  # restic has exited, and its own message says why
            if not process.wait():
                raise
        except BaseException:
            _interrupt(process)
            raise
        finally:
            with suppress(OSError):
                process.stdin.close()
            process.stdout.close()
            process.wait()
            reader.join(STOP_S)
        if process.returncode:
            reason = " ".join(map(_plain, messages)) or f"exit code {process.returncode}"
            raise ResticError(self._explain(arguments[0], reason))

    def _explain(self, command: str, reason: str) -> str:
        if NO_KEY in reason:
            return (
                f"wrong password for the repository {self.display_name}: give the password that it was created with, "
                "in --password-file, RESTIC_PASSWORD_FILE or RESTIC_PASSWORD"
            )
        if NO_REPOSITORY.search(reason):
            return (
                f"there is no backup repository at {self.display_name}: check --repo or RESTIC_REPOSITORY, or make "
                "the first backup with `steer backup create`"
            )
        return f"restic {command} failed on {self.display_name}: {reason}"

    def _read_messages(self, stream: IO[bytes], messages: deque[str]) -> None:
        with stream:
            for raw_line in stream:
                line = raw_line.decode(errors="replace").strip()
                if "retrying" in line:
                    self.warn(f"restic: {line}")
                elif line:
                    messages.append(line)


def _plain(line: str) -> str:
    """Newer versions of restic print errors as JSON."""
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
