"""Keeps the temporary files of loads and builds above the floor of a node's disk, so that they cost no trash or pod."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import IO, Final

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.process.scratch import scratch_directory
from steersman_common.volumes.room import Floor, NoRoomError, floor_of
from steersman_storage.floors import floor_of_local_agent

CHECK_S: Final = 0.05  # a fast disk takes about 100 MB in this time


class ScratchRoom:
    """The space for temporary files on this machine. The nodes are listed only when a file is written."""

    def __init__(self, list_nodes: Callable[[], Sequence[Node]] = tuple) -> None:
        self._list_nodes = list_nodes

    @classmethod
    def of(cls, cluster: ClusterConfig | None) -> ScratchRoom:
        if cluster is None:
            return cls()

        def list_nodes() -> list[Node]:
            with ClusterRegistry.of(cluster) as registry:
                return registry.nodes()

        return cls(list_nodes)

    @cached_property
    def _directory(self) -> Path:
        return Path(scratch_directory())

    @cached_property
    def _floor(self) -> Floor | None:
        if sys.platform != "linux":  # nodes run only on Linux
            return None
        try:
            return floor_of(self._directory, self._list_nodes())
        except ApiError:
            return floor_of_local_agent(self._directory)

    def check(self, pending: int = 0) -> None:
        """Raise NoRoomError unless `pending` more bytes may be written."""
        if self._floor is not None and (problem := self._floor.problem(self._directory, pending)):
            raise NoRoomError(f"{problem}. Or set TMPDIR to another disk")

    def run(self, command: Sequence[str], environment: Mapping[str, str], stdout: IO[bytes] | int) -> int:
        """Run a program that writes temporary files, and return its exit code. Stops it with NoRoomError."""
        self.check()
        with subprocess.Popen(command, env=environment, stdout=stdout) as process:
            try:
                while True:
                    with suppress(subprocess.TimeoutExpired):
                        return process.wait(CHECK_S)
                    self.check()
            except NoRoomError as error:
                raise NoRoomError(
                    f"{error}. {command[0]} was stopped, and may have left files in {self._directory}"
                ) from None
            finally:
                process.terminate()
