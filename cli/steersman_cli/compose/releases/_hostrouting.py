"""Brings a project's hosts to those of a release. A host is never served with less restriction than it should have.

| When | A host's `allow` and `login` |
|---|---|
| A release starts | The new ones apply, and the old ones stay as far as they do not contradict. |
| It succeeds | Only the new ones apply, unless the host also leads to a service that was not released. |
| It fails, or is killed | They stay as they are. |
| A rollback | They stay, and the earlier release's are added. So no removed password works again. |

When a release starts, a new login replaces the old one. Of two allow lists, the addresses on both apply, or the new
list if there are none.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable

from steersman.document import Document
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.conversion._ingresses import Restrictions, restricted, restrictions_of, routes
from steersman_cli.compose.releases import _ownership, _publication
from steersman_cli.compose.releases._objects import Objects


class HostRouting:
    """Writes the Ingresses of one project. `parts` are those of the services that a method acts on."""

    def __init__(self, objects: Objects, say: Callable[[str], None], *, is_rollback: bool) -> None:
        self._objects = objects
        self._say = say
        self._is_rollback = is_rollback

    async def restrict(self, parts: Iterable[Document]) -> None:
        """Give the hosts that are already public their new restrictions. They still lead to the old backends."""
        for new in _ingresses.joined(parts).values():
            if (old := self._objects.applied(new)) is not None:
                await self._put(old, restricted(old, self._both(old, new)))

    async def add(self, parts: Iterable[Document]) -> None:
        """Publish the hosts and paths of a first release. What is public already stays as it is."""
        for new in _ingresses.joined(parts).values():
            old = self._objects.applied(new)
            await self._put(old, _ingresses.joined([new, old])[new["metadata"]["name"]] if old else new)

    async def switch(self, parts: Iterable[Document], replaced: Collection[str]) -> None:
        """Make the hosts in `parts` lead to their new backends, in place of those of the `replaced` services."""
        for new in _ingresses.joined(parts).values():
            old = self._objects.applied(new)
            if old is None:
                await self._put(None, new)
                continue
            others = [(service, path) for service, path in routes(old) if service not in replaced]
            ingress = _ingresses.with_routes(new, [*others, *routes(new)]) or new
            if self._is_rollback or len(routes(ingress)) > len(routes(new)):
                ingress = restricted(ingress, self._both(old, new))
            await self._put(old, ingress)
            if restrictions_of(ingress) != restrictions_of(new):
                self._say(
                    f"{_publication.url_of(new)} keeps its restrictions, and is served {restrictions_of(ingress)}. "
                    "Only an `up` of all its services lifts them"
                )

    async def delete_rest(self, parts: Iterable[Document], is_replaced: Callable[[str], bool]) -> None:
        """Take the replaced services out of the hosts that `parts` lack, and delete a host without any service."""
        switched = _ingresses.joined(parts)
        for live in self._objects.own(["Ingress"]):
            old = _ownership.applied(live)
            new = switched.get(live["metadata"]["name"])
            kept = [route for route in routes(old) if not is_replaced(route[0]) or (new and route in routes(new))]
            if kept != routes(old):
                rest = _ingresses.with_routes(old, kept)
                await (self._objects.put(rest) if rest else self._objects.delete(live))

    def _both(self, old: Document, new: Document) -> Restrictions:
        first, second = (old, new) if self._is_rollback else (new, old)
        return restrictions_of(first).with_rest_of(restrictions_of(second))

    async def _put(self, old: Document | None, new: Document) -> None:
        await self._objects.put(new)
        url, restrictions = _publication.url_of(new), restrictions_of(new)
        if old is None and restrictions == Restrictions():
            self._say(f"{url} is now public: everyone who reaches the cluster can use it")
        elif old is None or restrictions != restrictions_of(old):
            self._say(f"{url} is now served {restrictions}")
