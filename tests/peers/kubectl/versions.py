"""Which kubectl binaries there are."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
UNPACKED = ROOT / ".tools" / "kubernetes-client" / "usr" / "bin" / "kubectl"  # Debian's, by scripts/setup --dev


@dataclass(frozen=True, slots=True, order=True)
class Kubectl:
    """One binary; ordered by version."""

    version: tuple[int, int]
    path: str
    steer: bool = False  # it is `steer`, called by kubectl's name

    def __str__(self) -> str:
        return f"kubectl-{self.version[0]}.{self.version[1]}"


@cache
def found() -> tuple[Kubectl, ...]:
    """Every version there is, oldest first, one binary for each."""
    binaries = {}
    on_path = shutil.which("kubectl")
    candidates = [UNPACKED] if UNPACKED.exists() else []
    if on_path:
        candidates += [Path(on_path), *sorted(Path(os.path.realpath(on_path)).parent.glob("kubectl.1.*"))]
    for path in candidates:
        version = _version(path)
        binaries[version] = Kubectl(version, str(path))
    return tuple(binaries[version] for version in sorted(binaries))


def oldest_and_newest() -> tuple[Kubectl, ...]:
    """Return one or two versions. Raises LookupError if there is none."""
    there = found()
    if not there:
        raise LookupError("no kubectl: put one on the PATH or run scripts/setup --dev, which unpacks Debian's")
    return tuple(dict.fromkeys((there[0], there[-1])))


def newest() -> Kubectl:
    return oldest_and_newest()[-1]


def _version(path: Path) -> tuple[int, int]:
    if named := re.fullmatch(r"kubectl\.(\d+)\.(\d+)", path.name):
        return int(named[1]), int(named[2])
    output = subprocess.run(
        [path, "version", "--client", "-o", "json"], capture_output=True, text=True, check=True
    ).stdout
    words = re.match(r"v(\d+)\.(\d+)", json.loads(output)["clientVersion"]["gitVersion"])
    assert words is not None, output
    return int(words[1]), int(words[2])
