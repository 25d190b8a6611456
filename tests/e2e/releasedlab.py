"""A lab that an old release starts and fills on its own, and that this version takes over once it has stopped."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from steersman.document import Document
from tests.e2e.raised import Lab, own_topology
from tests.support.patience import PATIENCE_S
from tests.support.releases import RELEASES, released_steer


class ReleasedLab(Lab):
    """Until `upgrade`, commands use the release's `steer`. Leave `client` alone until then: it is this version's."""

    released: Path | None = None

    def run(self, *arguments: str, stdin: str | bytes = "") -> subprocess.CompletedProcess[str]:
        if self.released is None:
            return super().run(*arguments, stdin=stdin)
        return subprocess.run(
            [self.released, *arguments],
            input=stdin,
            capture_output=True,
            text=True,
            env=self.environment,
            cwd=self.config.parent,
            timeout=2 * PATIENCE_S,
            check=False,
        )

    def apply(self, *documents: Document, namespace: str = "default") -> None:
        self.steer("apply", "-n", namespace, "-f", "-", stdin="\n---\n".join(map(json.dumps, documents)))

    def get(self, *arguments: str) -> Document:
        return json.loads(self.steer("get", *arguments, "-o", "json"))

    def upgrade(self) -> None:
        self.command("stop")
        self.released = None
        self.command("start")


@contextmanager
def released_lab(version: str, nodes: int, directory: Path) -> Iterator[ReleasedLab]:
    lab = ReleasedLab(own_topology("o", 1, nodes), directory / "config.yaml")
    lab.released = released_steer(RELEASES[version])
    try:
        lab.up("--offline")
        yield lab
    finally:
        lab.down()
