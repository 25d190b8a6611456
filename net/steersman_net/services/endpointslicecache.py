"""An index of EndpointSlices by Service, shared by the Service proxy and DNS. It reports which Services changed.

`update` walks the view's mappings and compares objects by identity (a watch cache never edits an object), so that a
sync in which nothing changed costs some 50 ns for each object and nothing else.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar

from steersman.types import EndpointSlice, KubeObject, Service
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_net.view import NetworkView

O = TypeVar("O", bound=KubeObject)  # noqa: E741 - an object


class EndpointSliceCache:
    """The Services and their slices as of the last view."""

    def __init__(self) -> None:
        self.services: dict[str, Service] = {}
        self._slices: dict[str, EndpointSlice] = {}
        self._by_service: dict[str, dict[str, EndpointSlice]] = {}

    def update(self, view: NetworkView) -> set[str]:
        """Apply a view; return the keys of the Services that are new, gone or changed, or whose slices are."""
        changed = set(_replace(self.services, view.services))
        for key, before in _replace(self._slices, view.endpoint_slices).items():
            after = self._slices.get(key)
            if before and (owner := service_of(before)):
                self._by_service[owner].pop(key, None)
                if not self._by_service[owner]:
                    del self._by_service[owner]
                changed.add(owner)
            if after and (owner := service_of(after)):
                self._by_service.setdefault(owner, {})[key] = after
                changed.add(owner)
        return changed

    def slices(self, service_key: str) -> tuple[EndpointSlice, ...]:
        """Return a Service's slices, ordered by key."""
        return tuple(endpoint_slice for _, endpoint_slice in sorted(self._by_service.get(service_key, {}).items()))


def service_of(endpoint_slice: EndpointSlice) -> str:
    """Return the key of the Service that a slice belongs to, or ""."""
    name = endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)
    return f"{endpoint_slice.namespace}/{name}" if name else ""


def _replace(cache: dict[str, O], current: Mapping[str, O]) -> dict[str, O | None]:
    """Update `cache` to equal `current`. Return the previous values of the keys that changed."""
    changed: dict[str, O | None] = {}
    for key, item in current.items():
        before = cache.get(key)
        if before is not item:
            changed[key] = before
            cache[key] = item
    if len(cache) != len(current):
        for key in [key for key in cache if key not in current]:
            changed[key] = cache.pop(key)
    return changed
