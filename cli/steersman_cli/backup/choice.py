"""Chooses the copy from which a claim is restored, and says what was chosen. Pure functions.

A database starts from a live copy even if rows are missing from it, and nobody notices. Old data is noticed at once. So
the newest consistent copy wins over newer live copies, with two exceptions: the claim has accepted live copies, or its
volume is shared. Such a claim has a consistent copy only from a time when no pod used it, which may be long ago.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

from steersman_common.backups.savedcopies import Holder, SavedCopy, newest, newest_consistent
from steersman_common.text.shell import shell_command

SUFFIX_LENGTH: Final = 4  # the random characters at the end of a backup's ID


class Choice(NamedTuple):
    """The copy to restore, and the copies that the user may want instead.

    Attributes:
        copy: None if no backup has the data. Its claim has another name if only that claim was saved with the data ID.
        newest: the newest copy of the same data.
        consistent: the newest consistent copy of the same data.
        other_data: the best copy of each other data that the claim's name has had, newest first.
    """

    copy: SavedCopy | None
    newest: SavedCopy | None
    consistent: SavedCopy | None
    other_data: tuple[SavedCopy, ...]


def choose(copies: Sequence[SavedCopy], holder: Holder) -> Choice:
    """Choose among a cluster's copies. A holder without a data ID gets the data that its volume or name had last."""
    restorable = [copy for copy in copies if copy.is_restorable]
    named = [copy for copy in restorable if holder.claim and copy.claim == holder.claim]
    if not holder.data_id and (last := newest(filter(holder.owns, restorable)) or newest(named)):
        holder = Holder(holder.claim, last.data_id, last.volume)
    candidates = list(filter(holder.owns, restorable))
    if not candidates and (last := newest(copy for copy in restorable if copy.data_id == holder.data_id)):
        candidates = list(filter(Holder(last.claim, last.data_id, last.volume).owns, restorable))
    other_data = []
    for data_id in dict.fromkeys(copy.data_id for copy in reversed(named)):
        if data_id != holder.data_id:
            other_data.append(_best([copy for copy in named if copy.data_id == data_id]))
    chosen = _best(candidates) if candidates else None
    return Choice(chosen, newest(candidates), newest_consistent(candidates), tuple(other_data))


def _best(copies: Sequence[SavedCopy]) -> SavedCopy:
    last = copies[-1]
    if last.is_accepted or last.is_shared:
        return last
    return newest_consistent(copies) or last


def describe(copy: SavedCopy) -> str:
    return f"backup {copy.backup}, made at {copy.time}"


def restore_command(copy: SavedCopy, copies: Sequence[SavedCopy], into: str = "") -> str:
    """The command that restores exactly this copy, into its own claim or into the claim `into`."""
    source = copy.claim
    if source and sum((other.backup, other.claim) == (copy.backup, source) for other in copies) > 1:
        namespace, _, name = source.partition("/")
        source, into = f"{namespace}/{copy.volume}", into or name
    flags = [f"claim={source}" if source else "all", *([f"into={into}"] if into else [])]
    return shell_command("steer backup restore {} --{}", copy.backup, flags)


def _how_to_get(copy: SavedCopy, copies: Sequence[SavedCopy]) -> str:
    if not copy.claim:
        return f"To get it, run `{restore_command(copy, copies)}`"
    second_claim = f"{copy.claim.partition('/')[2]}-{copy.backup[-SUFFIX_LENGTH:]}"
    return f"To get it in a second claim, run `{restore_command(copy, copies, second_claim)}`"


def warnings(choice: Choice, copies: Sequence[SavedCopy], subject: str) -> Iterator[str]:
    """Yield what the user must know when `choice.copy` is restored. `subject` is such as "claim shop/data"."""
    copy = choice.copy
    if copy is not None and not copy.is_consistent:
        warning = (
            f"{subject} has a live copy in backup {copy.backup}: it was in use, so its files may not match each other, "
            "and a database may start with missing rows"
        )
        if choice.consistent is None:
            yield f"{warning}. No backup has a consistent copy"
        else:
            advice = _how_to_get(choice.consistent, copies)
            yield f"{warning}. Its newest consistent copy is in {describe(choice.consistent)}. {advice}"
    elif copy is not None and choice.newest is not None and choice.newest != copy:
        yield (
            f"{subject} has a newer copy in {describe(choice.newest)}. That is a live copy, whose files may not match "
            f"each other, so the consistent copy in backup {copy.backup} was chosen. {_how_to_get(choice.newest, copies)}"
        )
    if choice.other_data:
        last, *earlier = choice.other_data
        more = f". Still earlier data is in {', '.join(each.backup for each in earlier)}" if earlier else ""
        yield (
            f"{subject} has also had other data, because it was created again or overwritten. That data is in {describe(last)}. "
            f"{_how_to_get(last, copies)}{more}"
        )
