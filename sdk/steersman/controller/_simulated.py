"""Runs controllers in a simulated cluster, with the permissions that `manifests` gives them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.controller._definition import Controller
from steersman.controller._manifests import manifests, settings_of
from steersman.controller._process import serve
from steersman.controller._watches import type_name

NAMESPACE: Final = "kube-system"  # holds the controllers' service accounts
LEASE_S: Final = 86_400  # renewing a normal Lease would take most of a test's time


async def start(
    simulation: Any, controllers: Sequence[Controller[Any]], on_error: Callable[[Exception], None], admin: AsyncClient
) -> None:
    """Create the controllers' namespaces, custom resource definitions and roles, and start the controllers.

    `simulation` is the servers' `EmbeddedSimulation`.
    """
    served = {f"{info.api_version}/{info.kind}" for info in await admin.kinds()}
    for controller, settings in zip(controllers, settings_of(controllers), strict=True):
        existing = {namespace["metadata"]["name"] for namespace in await admin.list("namespaces")}
        namespaces = [
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
            for name in sorted({NAMESPACE, settings.lease_namespace} - existing)
        ]
        definitions = [kind.crd() for kind in settings.permitted_kinds if type_name(kind) not in served]
        served.update(map(type_name, settings.permitted_kinds))
        *permissions, _deployment = manifests(controller, image="", namespace=NAMESPACE)
        await admin.apply([*namespaces, *definitions, *permissions], check=True)
        await simulation.pause(1)
        program = partial(serve, controller, stop=asyncio.Event(), on_error=on_error, lease_s=LEASE_S)
        await simulation.spawn(NAMESPACE, settings.object_name, program)
    await simulation.pause(1)
