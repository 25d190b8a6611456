"""The timed drills: which fault each one injects, and on which hosts."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from dataclasses import dataclass
from typing import Final

from steersman import ApiError, Client
from steersman_lab.drill.hosts import Hosts
from steersman_lab.drill.trash import trash_at_risk
from steersman_lab.topology import LabError

SYNC_S: Final = 0.5  # delay added to each fsync, as on a worn-out or overloaded disk
CLOCK: Final = "+2h"
LEAD_TRIES: Final = 100  # attempts to transfer leadership to the member that gets the fault
LEAD_PAUSE_S: Final = 0.3
LEAD_SEEN: Final = 10  # consecutive checks in which that member must be the leader


@dataclass(frozen=True, slots=True)
class Scene:
    """The cluster of a drill. `leader` is its leading member, and `node` runs the singleton pod."""

    hosts: Hosts
    client: Client
    leader: str
    node: str

    def lead(self) -> None:
        """Make `leader` the leader again after its restart, if possible: the fault is meant to hit the leader."""
        seen = 0  # consecutive checks, because followers briefly still report a dead leader
        for _ in range(LEAD_TRIES):
            try:
                if self.client.cluster_status(timeout=2.0).leader == self.leader:
                    seen += 1
                    if seen == LEAD_SEEN:
                        return
                else:
                    seen = 0
                    self.client.transfer_leader(self.leader)
            except ApiError:  # the member lags behind, or there is no leader right now
                seen = 0
            time.sleep(LEAD_PAUSE_S)


@dataclass(frozen=True, slots=True)
class Drill:
    """A timed drill. `fault` is a context manager that injects the fault, yields its description, and removes it.

    Attributes:
        takes_node: whether `Scene.node` becomes unreachable. Requests may fail until the cluster has noticed.
    """

    fault: Callable[[Scene], AbstractContextManager[str]]
    takes_node: bool = False


@contextmanager
def _quorum_loss(scene: Scene) -> Iterator[str]:
    others = [host for host in scene.hosts.members if host != scene.leader]
    victims = (scene.leader, *others[: len(scene.hosts.members) // 2])
    with scene.hosts.members_killed(victims):
        yield f"{_subject_phrase(victims)} {scene.hosts.killed_means}: the cluster has lost quorum"


@contextmanager
def _partition(scene: Scene) -> Iterator[str]:
    isolated = [scene.node]
    if len(scene.hosts.members) > 1:
        isolated.insert(0, scene.leader)
    with scene.hosts.split(isolated):
        yield f"{_subject_phrase(isolated)} cut off from all other hosts"


@contextmanager
def _kill_node(scene: Scene) -> Iterator[str]:
    with scene.hosts.node_killed(scene.node):
        yield f"{scene.node} is {scene.hosts.killed_means}"


@contextmanager
def _slow_disk(scene: Scene) -> Iterator[str]:
    _require_embedded_store(scene.client)
    with scene.hosts.slow_disk(scene.leader) as set_delay:
        scene.lead()
        set_delay(SYNC_S)
        yield f"every fsync on {scene.leader} takes {SYNC_S:g} s longer"


@contextmanager
def _full_disk(scene: Scene) -> Iterator[str]:
    _require_embedded_store(scene.client)
    if risk := trash_at_risk(scene.client, scene.leader):
        raise LabError(f"the disk of {scene.leader} was not filled, because {risk}")
    with scene.hosts.disk(scene.leader) as filled:
        scene.lead()
        with filled():
            yield f"{scene.leader}'s disk is full"


@contextmanager
def _clock_jump(scene: Scene) -> Iterator[str]:
    with scene.hosts.own_clock(scene.leader) as set_clock:
        scene.lead()
        set_clock(CLOCK)
        try:
            yield f"the clock of {scene.leader} is off by {CLOCK}"
        finally:
            set_clock("+0")


def _require_embedded_store(client: Client) -> None:
    if client.members().etcd:
        raise LabError(
            "this drill tests a member's disk, and does not apply to a cluster that stores its state in etcd"
        )


def _subject_phrase(names: Sequence[str]) -> str:
    return f"{' and '.join(names)} {'is' if len(names) == 1 else 'are'}"


DRILLS: Final = {  # the help text for each drill is in `steersman_lab.commands.drill`
    "quorum-loss": Drill(_quorum_loss),
    "partition": Drill(_partition, takes_node=True),
    "kill-node": Drill(_kill_node, takes_node=True),
    "slow-disk": Drill(_slow_disk),
    "full-disk": Drill(_full_disk),
    "clock-jump": Drill(_clock_jump),
}
