"""Bugs to plant in Raft: each shows that a check of the simulator finds what it is for."""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum

import msgspec

from steersman_control.raft.core import Batch, Core, ReadState, Role
from steersman_control.raft.interface import NotLeaderError
from steersman_control.raft.messages import (
    EntryKind,
    HardState,
    Membership,
)
from steersman_control.raft.quorum import committed_index
from steersman_control.raft.wal import Wal


class Bug(Enum):
    """A mistake to plant."""

    NONE = "none"
    VOTE_NOT_PERSISTED = "vote-not-persisted"
    COMMIT_OF_OLDER_TERM = "commit-of-older-term"
    ACK_BEFORE_FSYNC = "ack-before-fsync"
    STALE_READ = "stale-read"
    UNSAFE_MEMBERSHIP_CHANGE = "unsafe-membership-change"


class ForgetfulWal(Wal):
    """Writes entries, but forgets who was voted for."""

    def save(self, batch: Batch) -> None:
        kept = HardState(batch.hard_state.term, "", batch.hard_state.commit)
        super().save(msgspec.structs.replace(batch, hard_state=kept))


class EagerCore(Core):
    """Commits whatever a majority holds (what figure 8 of the paper warns of)."""

    def _maybe_commit(self) -> None:
        index = committed_index(self.membership.voters, self._match)
        if index > self.log.commit:
            self.log.commit_to(index)


class TrustingCore(Core):
    """Answers reads without asking whether it still leads."""

    def read_index(self, context: int) -> bool:
        if self.role is Role.LEADER:
            self._reads_ready.append(ReadState(context, self.log.commit))
            return True
        return super().read_index(context)


class HastyCore(Core):
    """Changes the membership before anything of its term is committed, or while another change is under way."""

    def change_membership(self, change: Callable[[Membership], Membership]) -> int:
        if self.role is not Role.LEADER:
            raise NotLeaderError("no")
        return self.propose([change(self.membership).encode()], EntryKind.MEMBERSHIP)


CORES: dict[Bug, type[Core]] = {
    Bug.COMMIT_OF_OLDER_TERM: EagerCore,
    Bug.STALE_READ: TrustingCore,
    Bug.UNSAFE_MEMBERSHIP_CHANGE: HastyCore,
}
