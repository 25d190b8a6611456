"""A real PostgreSQL on a claim, and the ledger of the rows that it has acknowledged.

The database is in the directory `pg`, beside the files of `contents`, so the claim's label also identifies the state of
the database. A copy is judged outside the cluster, because a pod would change it.
"""

from __future__ import annotations

import io
import shutil
import subprocess
import tarfile
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager, suppress
from functools import cache
from itertools import count
from pathlib import Path

from steersman.document import Document
from tests.e2e.datahistories import btrfsimages
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.support.patience import PATIENCE_S

DIRECTORY = "pg"
CLAIM_SIZE = "48Mi"
USER_ID = 999
PROGRAM_PATHS = ("/lib", "/lib64", "/usr/lib", "/usr/share")
OLD_ROWS = 10_000  # have negative numbers
SETTINGS = """
shared_buffers = 4MB
dynamic_shared_memory_type = mmap
max_connections = 10
min_wal_size = 2MB
max_wal_size = 4MB
autovacuum = off
jit = off
timezone = 'GMT'
log_timezone = 'GMT'
log_checkpoints = off
listen_addresses = '*'
unix_socket_directories = ''
"""
SCHEMA = f"""
create extension amcheck;
create table rows (n int primary key, version int, body text);
create index on rows (version);
insert into rows select -n, 0, md5(n::text) from generate_series(1, {OLD_ROWS}) n;
update pg_database set datistemplate = false;
drop database template0;
drop database template1;
vacuum freeze;
"""
# Old rows move between pages, and each checkpoint discards the log that could repair a copy of live files.
WRITE = (
    "insert into rows values ({n}, 0, ''); update rows set version = version + 1 where -n % 100 = {n} % 100;\n"
    "\\echo {n}\nvacuum rows; checkpoint;\n"
)
WRITE_PAUSE_S = 0.1  # leaves CPU time for the backup
ALL_ROWS = "select string_agg(n::text, ' ') from rows;"


def program(name: str) -> str:
    return str(max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).with_name(name))


def _run(name: str, *arguments: str | Path, stdin: str = "") -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [program(name), *arguments],
        input=stdin,
        capture_output=True,
        text=True,
        check=False,
        timeout=PATIENCE_S,
    )


@contextmanager
def _scratch() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="steersman-ledger-", dir="/dev/shm") as name:
        shutil.chown(name, USER_ID)
        yield Path(name)


@contextmanager
def _server(directory: Path) -> Iterator[list[str]]:
    """Run PostgreSQL on `directory`/pg, without a network. Yields a client's flags. Raises ChildProcessError."""
    data = directory / DIRECTORY
    (data / "postmaster.pid").unlink(missing_ok=True)
    subprocess.run(["chown", "-R", str(USER_ID), data], check=True)
    data.chmod(0o700)
    command = [program("postgres"), "-D", data, "-k", directory, "-F", "-h", ""]
    with subprocess.Popen(command, user=USER_ID, cwd="/", stderr=subprocess.PIPE, text=True) as server:
        try:
            log = []
            for line in server.stderr:
                log.append(line.strip())
                if "ready to accept connections" in line:
                    break
            else:
                raise ChildProcessError(f"PostgreSQL does not start: {log[-4:]}")
            threading.Thread(target=server.stderr.read, daemon=True).start()
            yield ["-h", str(directory), "-U", "postgres", "-d", "postgres"]
        finally:
            server.terminate()
            server.wait()


@cache
def new_database() -> bytes:
    """An archive of a database with only the old rows. It has no templates, so that copies are quick."""
    with _scratch() as directory:
        data = directory / DIRECTORY
        directory.chmod(0o777)  # initdb needs a user with an account
        flags = ["--no-sync", "--data-checksums", "--auth=trust", "--wal-segsize=1", "--no-locale", "-U", "postgres"]
        subprocess.run([program("initdb"), *flags, data], user="nobody", cwd="/", capture_output=True, check=True)
        (data / "postgresql.conf").write_text(SETTINGS)
        (data / "pg_hba.conf").write_text("local all all trust\nhost all all all trust\n")
        with _server(directory) as client:
            _run("psql", *client, "-v", "ON_ERROR_STOP=1", stdin=SCHEMA).check_returncode()
        archive = io.BytesIO()
        with tarfile.open(fileobj=archive, mode="w") as tar:
            tar.add(data, DIRECTORY)
        return archive.getvalue()


def sidecar(directory: Path, *, is_new: bool) -> Document:
    """The part of a pod's spec that runs the server. With `is_new`, it creates the database."""
    (archive := directory / "new-database.tar").write_bytes(new_database())
    return server_spec(BUSYBOX, "tar xf /new.tar; sync -f .; " if is_new else "", {"/new.tar": str(archive)})


def server_spec(image: str, prologue: str, host_files: Mapping[str, str]) -> Document:
    """The containers and volumes of a server on the volume `data`. `host_files` has the sources of further mounts.

    It uses the machine's programs, because every backup would have to save an image of them.
    """
    paths = {**host_files, **{path: path for path in PROGRAM_PATHS if Path(path).exists()}}
    script = f"cd /data; {prologue}rm -f {DIRECTORY}/postmaster.pid; exec {program('postgres')} -D {DIRECTORY}"
    volumes, mounts = [], [{"name": "data", "mountPath": "/data"}]
    for number, (mount_path, path) in enumerate(paths.items()):
        volumes.append({"name": f"host-{number}", "hostPath": {"path": path}})
        mounts.append({"name": f"host-{number}", "mountPath": mount_path, "readOnly": True})
    server = {
        "name": "postgres",
        "image": image,
        "command": ["sh", "-ec", script],
        "securityContext": {"runAsUser": USER_ID},
        "volumeMounts": mounts,
    }
    return {"containers": [server], "volumes": volumes}


def compare(rows: Collection[int], acknowledged: Collection[int]) -> str:
    """What is wrong with a table's rows; "" if nothing is."""
    missing = {*range(-OLD_ROWS, 0), *acknowledged}.difference(rows)
    duplicates = [row for row, times in Counter(rows).items() if times > 1]
    if missing or duplicates:
        return f"{len(missing)} acknowledged rows are missing, and {len(duplicates)} are duplicated"
    return ""


def _extract(source: Path | bytes, directory: Path) -> None:
    if isinstance(source, bytes):
        subprocess.run(["tar", "-x", "-C", directory], input=source, capture_output=True, check=False)
    elif source.is_dir():
        subprocess.run(["cp", "-r", source / DIRECTORY, directory], capture_output=True, check=False)
    elif btrfsimages.is_btrfs(source):
        btrfsimages.extract(source, [DIRECTORY], directory)
    else:
        request = f"rdump /{DIRECTORY} {directory}"
        subprocess.run(["/sbin/debugfs", "-R", request, source], capture_output=True, check=False)


def examine(source: Path | bytes, acknowledged: Collection[int]) -> str:
    """What is wrong with the database in a volume's directory, disk image or archive; "" if nothing is."""
    with _scratch() as directory:
        _extract(source, directory)
        if not (directory / DIRECTORY).exists():
            return "the database is missing"
        try:
            with _server(directory) as client:
                query = _run("psql", *client, "-Atc", ALL_ROWS)
                check = _run("pg_amcheck", *client, "--heapallindexed", "--parent-check", "--schema=public")
        except ChildProcessError as error:
            return str(error)
    if query.returncode:
        return f"the table cannot be read: {query.stderr[:200]}"
    if problem := compare([*map(int, query.stdout.split())], acknowledged):
        return problem
    return f"pg_amcheck: {(check.stdout + check.stderr)[:200]}" if check.returncode else ""


class Client:
    """Writes rows from a host of the lab, until it is closed. `acknowledged` also has the rows that it found."""

    def __init__(self, lab: Lab, host: str, address: str) -> None:
        psql = f"{program('psql')} -h {address} -U postgres -qAt -v ON_ERROR_STOP=1"
        rows = eventually(lambda: lab.on(host, f'{psql} -c "{ALL_ROWS}"'), "PostgreSQL answers", PATIENCE_S / 3)
        self.acknowledged = [*map(int, rows.split())]
        self._acknowledged_at: dict[int, float] = {}
        self._psql = subprocess.Popen(
            lab.shell_argv(host, f"exec {psql}"), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1
        )
        self._closing, self._has_written = threading.Event(), threading.Event()
        self._writer = threading.Thread(target=self._write, daemon=True)
        self._writer.start()
        assert self._has_written.wait(PATIENCE_S / 3), "PostgreSQL acknowledges no row"

    def _write(self) -> None:
        for number in count(max(self.acknowledged) + 1):
            with suppress(BrokenPipeError):  # its host has lost its power
                self._psql.stdin.write(WRITE.format(n=number))
            if self._psql.stdout.readline().strip() != str(number):
                return
            self._acknowledged_at[number] = time.time()
            self.acknowledged.append(number)
            self._has_written.set()
            if self._closing.wait(WRITE_PAUSE_S):
                return

    def acknowledged_before(self, moment: float) -> list[int]:
        """The rows that it found, and those that were acknowledged before a time of the machine's clock."""
        return [row for row in self.acknowledged if self._acknowledged_at.get(row, 0) < moment]

    @property
    def last_acknowledged_at(self) -> float:
        return max(self._acknowledged_at.values())

    def is_writing(self) -> bool:
        """Whether the database acknowledges another row."""
        self._has_written.clear()
        return self._writer.is_alive() and self._has_written.wait(PATIENCE_S / 10)

    def close(self) -> None:
        self._closing.set()
        self._writer.join(PATIENCE_S)
        self._psql.communicate(timeout=PATIENCE_S)


class Ledger:
    """Which rows each label's database must have. `parents` has the contents that each label replaced."""

    def __init__(self, parents: Mapping[str, str]) -> None:
        self._parents = parents
        self._rows: dict[str, frozenset[int] | None] = {}

    def record(self, label: str, rows: Collection[int]) -> None:
        self._rows[label] = frozenset(row for row in rows if row >= 0)

    def record_torn(self, label: str) -> None:
        """Nothing is expected of this database, nor of those that descend from it."""
        self._rows[label] = None

    def rows(self, label: str) -> frozenset[int] | None:
        """The acknowledged rows; None if these contents have no database, or a torn one."""
        return self._rows.get(self._entry(label))

    def has_database(self, label: str) -> bool:
        return self._entry(label) in self._rows

    def _entry(self, label: str) -> str:
        while label not in self._rows and label in self._parents:
            label = self._parents[label]
        return label
