"""Every upgrade check, with the change that it is about and its fix."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final, NamedTuple

from installer.upgradecheck import workloads
from installer.upgradecheck.state import Affected, Cluster

# The kinds that the checks read, each with a field selector.
KINDS: Final = dict.fromkeys(
    (
        *workloads.KINDS,
        "namespaces",
    ),
    "",
)


class Check(NamedTuple):
    """A change of behaviour since the release that it `serves`. The function's name is that for --ignore-check."""

    find: Callable[[Cluster], Iterable[Affected]]
    change: str
    fix: str
    serves: str

    @property
    def name(self) -> str:
        return self.find.__name__.replace("_", "-")


CHECKS: Final[tuple[Check, ...]] = ()
NAMES: Final = frozenset(check.name for check in CHECKS)
