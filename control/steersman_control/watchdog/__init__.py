"""Protects the member from input that no other limit caught.

The watchdog interrupts work that stalls the event loop. An object that stalls or crashes the member twice is set aside:
it is no longer processed until it changes.

    translation = WATCHDOG.call(Attempt.of("ingress-controller", ingress), translate, ingress)
    plan = await WATCHDOG.run(None, write.plan())

Both raise `StalledError` when the work was interrupted, and `SetAsideError` when the object is set aside. `guard.py`
detects stalls, and `strikes.py` counts stalls and crashes across restarts. There is one watchdog per process, because
it uses signals. It interrupts nothing until `steer-control` starts it.

Workloads, Services, Endpoints, autoscalers, disruption budgets, quotas, pods in the scheduler and Ingresses are set
aside with an event. CustomResourceDefinitions, and objects in cache indexes and their callbacks, are only logged. The
remaining controllers and the translation of Gateways are interrupted and retried, but never set an object aside.
"""

from __future__ import annotations

from typing import Final

from steersman_control.watchdog.guard import SET_ASIDE, Attempt, SetAsideError, StalledError, Watchdog

WATCHDOG: Final = Watchdog()

__all__ = ["SET_ASIDE", "WATCHDOG", "Attempt", "SetAsideError", "StalledError", "Watchdog"]
