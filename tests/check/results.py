"""The last result of each suite in this clone, for `./check --list` and `--resume`."""

from __future__ import annotations

import hashlib
import json
import subprocess
from dataclasses import asdict, dataclass, field
from pathlib import Path

FILE = Path("build/check/results.json")
PASSED, FAILED, UNFINISHED = "passed", "failed", "unfinished"


@dataclass(slots=True)
class Result:
    revision: str
    outcome: str = UNFINISHED
    passed_steps: dict[str, float] = field(default_factory=dict)  # with the seconds that each took

    @property
    def seconds(self) -> float:
        return sum(self.passed_steps.values())


def load() -> dict[str, Result]:
    return {name: Result(**fields) for name, fields in json.loads(FILE.read_text()).items()} if FILE.exists() else {}


def save(suite: str, result: Result) -> None:
    results = load() | {suite: result}
    FILE.parent.mkdir(parents=True, exist_ok=True)
    temporary = FILE.with_suffix(f".{suite}")
    temporary.write_text(json.dumps({name: asdict(entry) for name, entry in results.items()}, indent=1))
    temporary.replace(FILE)


def revision() -> str:
    """Return the commit, followed by a digest of the uncommitted changes if there are any."""

    def git(*words: str) -> bytes:
        return subprocess.check_output(["git", *words])

    changes = git("diff", "HEAD")
    for name in git("ls-files", "-z", "--others", "--exclude-standard").split(b"\0"):
        if (path := Path(name.decode())).is_file():
            changes += name + path.read_bytes()
    commit = git("rev-parse", "HEAD").decode()[:8]
    return f"{commit}+{hashlib.sha256(changes).hexdigest()[:6]}" if changes else commit
