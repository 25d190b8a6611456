"""Chooses the copy from which a claim is restored or recovered, and says what was chosen. Pure functions.

Only an ancestor of the claim's volume is chosen. Any other copy of the same data may have rows that the claim never
held: it is of a second claim or of a rehearsal, from before an overwrite, or from after the state that was restored.
Such copies are named, and the user can choose them. If the lineage is unknown, as for the backups and volumes of earlier
versions, a copy of the same volume or claim is chosen with a warning.

A database starts from a live copy even if rows are missing from it, and nobody notices. Old data is noticed at once. So
the newest consistent copy wins over newer live copies, with two exceptions: the claim has accepted live copies, or its
volume is shared. Such a claim has a consistent copy only from a time when no pod used it, which may be long ago.
"""

from __future__ import annotations

from collections.abc import Container, Iterator, Sequence
from typing import Final, NamedTuple

from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy, newest, newest_consistent
from steersman_common.text.shell import shell_command
from steersman_common.volumes.lineage import MAX_VERSIONS

SUFFIX_LENGTH: Final = 4  # the random characters at the end of a backup's ID
MAX_NAMED: Final = 5  # the most backups that a message lists


class Choice(NamedTuple):
    """The copy to restore, and the copies that the user may want instead.

    Attributes:
        holder: whose data was looked for.
        copy: None if no copy may be chosen unasked.
        candidates: the copies that may be chosen unasked.
        ancestors: the copies from which the holder is known to descend, also the damaged ones.
        diverged: the other intact copies of the same data.
        other_data: the best copy of each other data that the claim's name has had, newest first.
    """

    holder: Holder
    copy: SavedCopy | None
    candidates: Sequence[SavedCopy]
    ancestors: Sequence[SavedCopy]
    diverged: Sequence[SavedCopy]
    other_data: Sequence[SavedCopy]

    @property
    def best_diverged(self) -> SavedCopy | None:
        """The copy to suggest if none was chosen."""
        copies = list(filter(self.holder.owns, self.diverged)) or self.diverged
        return _best(copies) if copies else None

    def copy_in(self, backup: str) -> SavedCopy | None:
        """The copy in a backup that the user has named. None if it has none, or only several of other claims."""
        same_data = [copy for copy in (*self.candidates, *self.diverged) if copy.backup == backup]
        preferred = [copy for copy in same_data if copy in self.candidates] or list(filter(self.holder.owns, same_data))
        return newest(preferred) or (same_data[0] if len(same_data) == 1 else None)


def choose(copies: Sequence[SavedCopy], holder: Holder, foreign: Container[str] = ()) -> Choice:
    """Choose a holder's copy. A holder without a data ID gets the data that its volume or name had last.

    The backups in `foreign` may be of a copy of the cluster, so only their lineage can speak for them.
    """
    restorable = [copy for copy in copies if copy.is_restorable]
    named = [copy for copy in restorable if holder.claim and copy.claim == holder.claim]
    if not holder.data_id and (last := newest(filter(holder.owns, restorable)) or newest(named)):
        holder = Holder.at(last)._replace(claim=holder.claim)
    ancestors = holder.ancestors(copies)
    # A copy that is newer than an ancestor would have been recorded too.
    end = copies.index(ancestors[-1]) if ancestors else len(copies)
    unknown = {
        copy for copy in copies[:end] if copy.backup not in foreign and _may_be_ancestor(copy, holder, ancestors)
    }
    eligible = {*ancestors, *unknown}
    same_data = [copy for copy in restorable if copy.data_id == holder.data_id]
    candidates = [copy for copy in same_data if copy in eligible]
    diverged = [copy for copy in same_data if copy not in eligible]
    other_data = []
    for data_id in dict.fromkeys(copy.data_id for copy in reversed(named)):
        if data_id != holder.data_id:
            other_data.append(_best([copy for copy in named if copy.data_id == data_id]))
    return Choice(holder, _best(candidates) if candidates else None, candidates, ancestors, diverged, other_data)


def _may_be_ancestor(copy: SavedCopy, holder: Holder, ancestors: Sequence[SavedCopy]) -> bool:
    """Whether a copy is the holder's own, and the lineages cannot tell whether the holder descends from it."""
    if not holder.owns(copy):
        return False
    lineages = [each for each in (holder.ancestry.versions, *(each.versions for each in ancestors)) if each]
    if not (copy.versions and lineages):
        return True
    is_cut_off = all(len(versions) == MAX_VERSIONS for versions in lineages)
    return is_cut_off and all(set(versions).isdisjoint(copy.versions) for versions in lineages)


def choose_together(choices: Sequence[Choice]) -> list[SavedCopy]:
    """Return a copy for each choice, all from one backup, or [] if no backup has them all.

    It is the newest backup in which none of the claims prefers an older copy.
    """
    common = set.intersection(*({copy.backup for copy in choice.candidates} for choice in choices))
    for backup in reversed(dict.fromkeys(copy.backup for copy in choices[0].candidates if copy.backup in common)):
        chosen = [_best([copy for copy in choice.candidates if copy.backup in common]) for choice in choices]
        if all(copy.backup == backup for copy in chosen):
            return chosen
        common.remove(backup)
    return []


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


def warnings(choice: Choice, copy: SavedCopy, copies: Sequence[SavedCopy], subject: str) -> Iterator[str]:
    """Yield what the user must know when a copy is restored. `subject` is such as "claim shop/data"."""
    if copy.claim and copy.claim != choice.holder.claim:
        yield f"the data of {subject} was saved as claim {copy.claim}"
    if copy not in choice.ancestors:
        yield _doubt(choice, copy, subject)
    later = copies[copies.index(copy) + 1 :]
    if damaged := [each for each in later if each.quality == Quality.DAMAGED and choice.holder.owns(each)]:
        yield (
            f"{subject} has a later copy in {backups_of(damaged)}, but it is damaged. Its intact files can be restored "
            "into a second claim with --salvage"
        )
    yield from _about_live_copies(choice, copy, copies, subject)
    if others := [each for each in later if choice.holder.owns(each) and each in choice.diverged]:
        yield (
            f"{subject} is not known to descend from its later copies in {backups_of(others)}. They may be from after "
            f"a restored state, from before an overwrite, or of a rehearsal. The last is in {describe(others[-1])}. "
            f"{_how_to_get(others[-1], copies)}"
        )
    if choice.other_data:
        last, *earlier = choice.other_data
        more = f". Still earlier data is in {', '.join(each.backup for each in earlier)}" if earlier else ""
        yield (
            f"{subject} has also had other data, because it was created again or overwritten. That data is in {describe(last)}. "
            f"{_how_to_get(last, copies)}{more}"
        )


def backups_of(copies: Sequence[SavedCopy]) -> str:
    """List the last backups of some copies, oldest first."""
    backups = list(dict.fromkeys(copy.backup for copy in copies))
    more = f" and {len(backups) - MAX_NAMED} earlier ones" if len(backups) > MAX_NAMED else ""
    return f"backup{'s' if len(backups) > 1 else ''} {', '.join(backups[-MAX_NAMED:])}{more}"


def _doubt(choice: Choice, copy: SavedCopy, subject: str) -> str:
    if copy.versions and choice.holder.ancestry.versions and copy not in choice.candidates:
        return f"{subject} is not known to descend from the copy in backup {copy.backup}, which may have data that it never held"
    return (
        f"no lineage shows that {subject} descends from the copy in backup {copy.backup}, as with the backups and "
        "volumes of earlier versions. Check that it is the right one"
    )


def _about_live_copies(choice: Choice, copy: SavedCopy, copies: Sequence[SavedCopy], subject: str) -> Iterator[str]:
    last = newest(choice.candidates)
    if not copy.is_consistent:
        warning = (
            f"{subject} has a live copy in backup {copy.backup}: it was in use, so its files may not match each other, "
            "and a database may start with missing rows"
        )
        if copy.may_be_torn:
            warning += ". No pod starts on it until you release the claim"
        consistent = newest_consistent(choice.candidates) or newest_consistent(filter(choice.holder.owns, copies))
        if consistent is None:
            yield f"{warning}. No backup has a consistent copy"
        else:
            yield f"{warning}. Its newest consistent copy is in {describe(consistent)}. {_how_to_get(consistent, copies)}"
    elif copy == choice.copy and last is not None and last != copy:
        yield (
            f"{subject} has a newer copy in {describe(last)}. That is a live copy, whose files may not match "
            f"each other, so the consistent copy in backup {copy.backup} was chosen. {_how_to_get(last, copies)}"
        )
