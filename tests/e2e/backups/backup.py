"""PostgreSQL with data to back up, and S3 and SFTP servers on loopback. The image is made of Debian's `postgresql`."""

from __future__ import annotations

import json
import os
import shutil
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from steersman.document import Document
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.reference import parse
from steersman_lab import cluster, images
from steersman_lab.drill.applications import stateful_set
from tests.e2e.raised import Lab, eventually
from tests.support.ports import free_ports

IMAGE, NAMESPACE, POD = "postgres:local", "shop", "db-0"
ROWS = 200_000
SSH_UID = 64123
SERVER = (
    '[ -s "$PGDATA/PG_VERSION" ] || initdb --no-sync --data-checksums --auth=trust --waldir=/wal/log >/dev/null; '
    "exec postgres -k /data -c shared_buffers=16MB -c dynamic_shared_memory_type=mmap"
)
PSQL = "psql -h 127.0.0.1 -d postgres -qAtc"
# Each transaction moves money between two accounts, so a torn copy would change the sum.
TRANSFER = (
    "update accounts set balance = balance + case id when 1 then -1 else 1 end; insert into ledger default values"
)
WRITER = f"until {PSQL} 'select from accounts'; do sleep 1; done; while :; do {PSQL} '{TRANSFER}'; sleep 0.05; done"
CONTENTS = "select count(*), md5(string_agg(body, '' order by id)), (select sum(balance) from accounts) from orders"


def say(text: str) -> None:
    print(text, flush=True)


def postgres_image() -> images.BuiltImage:
    home = max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parents[1]
    programs = [home / "bin" / name for name in ("postgres", "initdb", "psql")]
    modules = [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so")]
    data = [
        path
        for path in Path("/usr/share/postgresql", home.name).rglob("*")
        if path.is_file() and "man" not in path.parts
    ]
    files = {str(path): images.File(str(path), path.read_bytes(), 0o755) for path in (*programs, *modules, *data)}
    files |= {file.path: file for program in programs for file in images.shared_libraries(program)}
    accounts = images.File("/etc/passwd", b"root:x:0:0::/:/bin/sh\npostgres:x:999:999::/data:/bin/sh\n")
    layers = [images.busybox_files(), [*files.values(), accounts, images.File("/usr/share/zoneinfo", directory=True)]]
    return images.build(layers, env=[f"PATH={home}/bin:/bin:/usr/bin", "PGDATA=/data/db"], user="999:999")


def load_image(lab: Lab) -> None:
    image, name = postgres_image(), parse(IMAGE)
    with ClusterRegistry.of(cluster.access(lab.topology)) as registry:
        for blob in (image.config, *image.layers):
            registry.put_blob(name, blob.digest, len(blob.data), (blob.data,))
        registry.put_manifest(name, image.manifest.media_type, image.manifest.data)


def database() -> list[Document]:
    """Its tables and its write-ahead log are on two volumes, which must be copied at the same moment."""
    mounts = [{"name": name, "mountPath": f"/{name}"} for name in ("data", "wal")]
    password = {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "db", "key": "password"}}}
    server = {"name": "db", "image": IMAGE, "command": ["sh", "-c", SERVER], "volumeMounts": mounts, "env": [password]}
    document = stateful_set(
        "db", 1, containers=[server, {"name": "writer", "image": IMAGE, "command": ["sh", "-c", WRITER]}]
    )
    document["spec"]["template"]["metadata"]["annotations"] = {
        "kubectl.kubernetes.io/default-container": "db",
        "pre.hook.backup.velero.io/command": json.dumps(["sh", "-c", f"{PSQL} checkpoint"]),
        "pre.hook.backup.velero.io/timeout": "5m",
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "200Mi"}}}
    document["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": name}, "spec": claim} for name in ("data", "wal")]
    return [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "db"}, "stringData": {"password": "s3cret"}},
        document,
    ]


def sql(lab: Lab, statement: str) -> str:
    return lab.in_pod(NAMESPACE, POD, f'{PSQL} "{statement}"').strip()


@contextmanager
def server(command: list[str], port: int, log: Path, **environment: str) -> Iterator[None]:
    with (
        log.open("wb") as output,
        subprocess.Popen(command, stdout=output, stderr=output, env=os.environ | environment) as process,
    ):
        try:
            eventually(lambda: socket.create_connection(("127.0.0.1", port)).close() is None, f"{command[0]} listens")
            yield
        finally:
            process.terminate()


@contextmanager
def s3(directory: Path) -> Iterator[dict[str, str]]:
    """Yields the environment for restic."""
    (port,) = free_ports(1)
    command = [
        "minio",
        "--config-dir",
        str(directory / "minio"),
        "server",
        "--address",
        f"127.0.0.1:{port}",
        str(directory / "s3"),
    ]
    settings = {"MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}
    with server(
        command, port, directory / "minio.log", MINIO_ROOT_USER="backup", MINIO_ROOT_PASSWORD="only-a-test", **settings
    ):
        yield {
            "RESTIC_REPOSITORY": f"s3:http://127.0.0.1:{port}/backups",
            "AWS_ACCESS_KEY_ID": "backup",
            "AWS_SECRET_ACCESS_KEY": "only-a-test",
        }


@contextmanager
def sftp(directory: Path) -> Iterator[list[str]]:
    """Yields the flags for `steer backup`. The server runs under an account that only its mount namespace has."""
    directory.chmod(0o711)
    directory /= "ssh"
    directory.mkdir()
    (port,) = free_ports(1)
    for key in ("host", "user"):
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / key], check=True)
    (directory / "known_hosts").write_text(f"[127.0.0.1]:{port} {(directory / 'host.pub').read_text()}")
    (directory / "sshd_config").write_text(
        f"ListenAddress 127.0.0.1:{port}\nHostKey {directory}/host\nAuthorizedKeysFile {directory}/user.pub\n"
        "PidFile none\nStrictModes no\nPasswordAuthentication no\nSubsystem sftp internal-sftp\n"
    )
    ssh = f"ssh -F none -p {port} -i {directory}/user -o UserKnownHostsFile={directory}/known_hosts -o BatchMode=yes"
    for path in (directory, directory / "host"):
        os.chown(path, SSH_UID, SSH_UID)
    sshd = [str(shutil.which("sshd")), "-D", "-e", "-f", str(directory / "sshd_config")]
    (directory / "passwd").write_text(f"backups:*:{SSH_UID}:{SSH_UID}::{directory}:/bin/sh\n")
    setpriv = f"setpriv --reuid={SSH_UID} --regid={SSH_UID} --clear-groups"
    as_account = f'mount --bind {directory}/passwd /etc/passwd; exec {setpriv} "$@"'
    with server(["unshare", "--mount", "sh", "-ec", as_account, "sh", *sshd], port, directory / "sshd.log"):
        option = f"--restic-flag=--option=sftp.command={ssh} backups@127.0.0.1 -s sftp"
        yield ["--repo", f"sftp:127.0.0.1:{directory}/sftp", option]


def backup(lab: Lab, *arguments: str) -> Any:
    return json.loads(lab.steer("backup", *arguments, "-o", "json"))


def check_rows(lab: Lab, contents: str, transfers: int, what: str) -> None:
    assert eventually(lambda: sql(lab, CONTENTS), "PostgreSQL answers") == contents
    consistent = sql(lab, "select count(*) from ledger having count(*) = (select balance from accounts where id = 2)")
    assert int(consistent) >= transfers, (
        f"{transfers} transactions were committed before the backup, {consistent} are there"
    )
    assert lab.in_pod(NAMESPACE, POD, "echo $PASSWORD") == "s3cret\n"
    say(
        f"ok: {what}: {contents.partition('|')[0]} rows with the same checksum, and all {transfers} earlier transactions"
    )


def fill_and_back_up(lab: Lab) -> tuple[str, int]:
    """Returns a checksum of the rows, and how many transactions were committed before the last backup."""
    load_image(lab)
    lab.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}})
    lab.apply(*database(), namespace=NAMESPACE)
    eventually(lambda: sql(lab, "select 1"), "PostgreSQL answers", every=2)
    sql(
        lab,
        f"create table orders as select id, md5(random()::text) body from generate_series(1, {ROWS}) id; "
        "create table ledger (id serial); create table accounts as select id, 0 balance from generate_series(1, 2) id",
    )
    sql(lab, "vacuum freeze analyze")  # or autovacuum may rewrite every page between the two backups
    first = backup(lab, "create")
    transfers = int(sql(lab, "select count(*) from ledger"))
    second = backup(lab, "create")
    assert transfers > 0
    assert not any(volume["liveReason"] for volume in second["volumes"]), second
    say(f"ok: the first backup added {first['addedBytes'] >> 20} MiB, the second {second['addedBytes'] >> 20} MiB")
    assert second["addedBytes"] < first["addedBytes"] / 2
    assert backup(lab, "prune", "--keep", "1")["deleted"] == [first["id"]]
    return sql(lab, CONTENTS), transfers
