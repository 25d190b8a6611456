"""The cache of guests' disks and mirrors: build/vm, or $STEERSMAN_VM_CACHE. Delete it when no guest runs to free space.

An entry is named after its inputs and never changes, because a guest's overlay may depend on it.
"""

from __future__ import annotations

import fcntl
import hashlib
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("STEERSMAN_VM_CACHE", ROOT / "build" / "vm")).resolve()


def run(*argv: str | Path, cwd: Path | None = None, stdin: str = "") -> str:
    result = subprocess.run(argv, cwd=cwd, input=stdin, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(map(str, argv))} failed:\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout


@contextmanager
def locked(name: str) -> Iterator[Path]:
    """A directory of the cache, for this process alone."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f".{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield CACHE / name


def cached(name: str, build: Callable[[Path], None], *inputs: object) -> Path:
    """The directory that `build` fills, once for these inputs."""
    with locked(f"{name}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:10]}") as directory:
        if not directory.exists():
            print(f"==> Building {directory}", file=sys.stderr, flush=True)
            partial = directory.with_name(f"{directory.name}.partial")
            run("rm", "-rf", "--one-file-system", partial)
            partial.mkdir()
            try:
                build(partial)
                partial.rename(directory)
            finally:
                run("rm", "-rf", "--one-file-system", partial)
        return directory
