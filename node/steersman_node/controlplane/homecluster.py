"""Remembers which cluster the node belongs to. `control/steersman_control/sessions/identity.py` explains why.

The record is separate from `identity.json`, so that getting a new certificate does not move the node to another cluster.
"""

from __future__ import annotations

import logging
from pathlib import Path

from steersman._files import write_atomically
from steersman_common import strictpath
from steersman_common.cluster.identity import foreign_cluster

log = logging.getLogger(__name__)


class HomeCluster:
    """The cluster of the node's first session. `uid` is empty until then."""

    def __init__(self, data_dir: Path) -> None:
        self._path = data_dir / "cluster-uid"
        self.uid = self._path.read_text(errors="replace").strip() if strictpath.exists(self._path) else ""
        self._is_saved = bool(self.uid)

    def accept(self, node: str, uid: str) -> None:
        """Check and remember the UID in a Welcome. Raises ApiError for a different cluster."""
        if not uid:  # the first leader has not set the cluster up yet
            return
        if self.uid not in ("", uid):
            raise foreign_cluster(node, self.uid, uid)
        self.uid = uid

    def save(self) -> None:
        """Write the accepted UID, unless it is on disk. Blocks."""
        if self.uid and not self._is_saved:
            try:
                write_atomically(self._path, f"{self.uid}\n", durable=True)
                self._is_saved = True
            except OSError as error:
                log.warning("cannot save the cluster's UID, will retry in the next session: %s", error)

    def forget(self) -> None:
        """Delete the record, so that the node accepts the next cluster that it connects to. Raises OSError."""
        self._path.unlink(missing_ok=True)
        self.uid, self._is_saved = "", False
