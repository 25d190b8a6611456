"""Decides which kept logs go when a node's budget is used up. Pure.

The namespaces with kept logs have equal shares of the budget. A namespace may use more while there is space, and only
namespaces above their share lose logs. Among those, pods that failed go last, and older pods before newer ones.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from steersman_node.keptlogs.files import Entry


def over_budget(entries: Collection[Entry], budget: int) -> list[Entry]:
    """Return the entries to erase so that the others fit."""
    used = Counter[str]()
    for entry in entries:
        used[entry.namespace_uid] += entry.cost
    excess = used.total() - budget
    if excess <= 0:
        return []
    share = budget / len(used)
    victims = []
    for entry in sorted(entries, key=lambda entry: (entry.pod.failed, entry.pod.ended_at)):
        if excess > 0 and used[entry.namespace_uid] > share:
            victims.append(entry)
            used[entry.namespace_uid] -= entry.cost
            excess -= entry.cost
    return victims
