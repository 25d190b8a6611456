"""What a test has changed about the member itself: its paused controllers, and the Services that lead to local ports."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman.errors import bad_request
from steersman_control.controllers import manager

ANY_PORT: Final = 0


class Forward(NamedTuple):
    namespace: str
    service: str
    service_port: int  # or ANY_PORT
    local_port: int


@dataclass(slots=True)
class Overrides:
    """The overrides, by the number with which a test removes them. So `with` blocks may overlap."""

    paused: dict[int, str] = field(default_factory=dict)
    forwards: dict[int, Forward] = field(default_factory=dict)

    def local_port(self, namespace: str, service: str, port: int) -> int | None:
        """Return the port on 127.0.0.1 that a Service's port leads to. The latest forward counts."""
        for forward in reversed(self.forwards.values()):
            if (forward.namespace, forward.service) == (namespace, service) and forward.service_port in (
                port,
                ANY_PORT,
            ):
                return forward.local_port
        return None


def controller_name(given: str) -> str:
    """Return a controller's name in its events, for a name such as "deployment" or "garbagecollector". Raises ApiError."""
    names = {manager.SCHEDULER: manager.SCHEDULER}
    for controller in manager.controller_classes():
        names[_plain(controller.__name__)] = controller.name
    for short, name in names.items():
        if _plain(given) in (short, _plain(name), _plain(short)):
            return name
    raise bad_request(f"there is no controller {given!r}: choose one of {', '.join(sorted(names))}")


def _plain(name: str) -> str:
    return name.lower().replace("-", "").removesuffix("controller")
