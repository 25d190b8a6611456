"""What each released version stored on a node and in a backup repository, recorded by `scripts/record-release`.

`stored/releases/VERSION.tar.xz` holds:

    node-1/        the agent's directory while its pods ran, and the volumes after the host was killed
    node-2/        the failover copies of replicated volumes
    repository/    two backups, the second after a change in each volume
    facts.json     what the release's API, containerd and the pods reported at the time (`Facts`)

The keys in a sample are those of a lab that no longer exists.
"""

from __future__ import annotations

import subprocess
from collections.abc import Collection
from pathlib import Path
from typing import Final

import msgspec

from steersman.document import Document
from steersman_common.wellknown import HOSTNAME
from steersman_lab.drill.applications import BUSYBOX

DIRECTORY: Final = Path(__file__).parent / "stored/releases"
PASSWORD: Final = "only a test"  # of the repositories
# The first release with each feature.
VOLUMES_SINCE: Final = "0.2.0"
BACKUPS_SINCE: Final = "0.3.0"
TRASH_SINCE: Final = "0.4.0"
REPLICAS_SINCE: Final = "0.8.0"
# Prints the checksum of the device "$1", or the attributes and checksums of all files in the directory "$1".
# BusyBox and GNU print the same.
DESCRIBE: Final = """
test -d "$1" || { sha256sum <"$1"; exit; }
cd "$1" && find . -mindepth 1 -name lost+found -prune -o -print | LC_ALL=C sort | while read -r file; do
  if test -L "$file"; then echo "$file -> $(readlink "$file")"
  elif test -d "$file"; then stat -c '%n %a %u:%g' "$file"
  else echo "$(stat -c '%n %a %u:%g %h %s %Y' "$file") $(sha256sum <"$file")"
  fi
done"""

Contents = dict[str, str]  # the output of DESCRIBE for each claim of a namespace


class Facts(msgspec.Struct):
    """What a sample holds, according to other sources than the stored files."""

    pods: list[Document] = []
    containers: list[Document] = []  # the output of `ctr containers info`
    node: Document = {}
    volumes: list[Document] = []
    trash: list[Document] = []
    contents: dict[str, Contents] = {}  # by namespace: `shop` is in use, and the claims of `gone` are deleted
    backups: dict[str, Contents] = {}  # the namespace `shop`, by the backup's ID


def archive_of(version: str) -> Path:
    return DIRECTORY / f"{version}.tar.xz"


def unpack(version: str, directory: Path, *parts: str) -> Facts:
    """Extract parts of a sample into a directory. For root, the files get their owners."""
    command = ["tar", "--extract", "--numeric-owner", "--file", archive_of(version), "--directory", directory]
    subprocess.run([*command, "facts.json", *parts], check=True)
    return msgspec.json.decode((directory / "facts.json").read_bytes(), type=Facts)


def describe(path: Path) -> str:
    return subprocess.check_output(["sh", "-c", DESCRIBE, "describe", path], text=True)


def user_of(claims: Collection[str]) -> Document:
    """Return a pod that has each claim at /NAME. It only prefers node-1, because a failover copy needs another node."""
    container = {
        "name": "main",
        "image": BUSYBOX,
        "command": ["sleep", "100000"],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in claims if name != "block"],
        "volumeDevices": [{"name": "block", "devicePath": "/block"}],
    }
    preference = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": ["node-1"]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": preference}]}
    spec = {
        "affinity": {"nodeAffinity": preferred},
        "containers": [container],
        "terminationGracePeriodSeconds": 1,
        "volumes": [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in claims],
    }
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "user"}, "spec": spec}
