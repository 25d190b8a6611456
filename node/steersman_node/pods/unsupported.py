"""Holds back a new pod that needs a feature that Steersman lacks (see `steersman_common.pods.podfeatures`).

A pod that has started is never held back: not after an upgrade, and not after a reboot.
"""

from __future__ import annotations

import asyncio

import msgspec

from steersman_common.kubelet.obstacles import Step
from steersman_node.pods import admission
from steersman_node.pods.context import PodContext


async def wait_for_features(context: PodContext, document: bytes) -> None:
    """Return when the pod may start. `document` has the fields that the pod's view drops. Raises Stopping."""
    host, local = context.host, context.local
    if local.sandbox_ready or local.every():
        return
    obstacle = admission.obstacle(host, context.pod, Step.FEATURES, msgspec.json.decode(document)["spec"])
    if obstacle is None:
        local.unsupported = ""  # an earlier release may have lacked a feature
        return
    if obstacle.message != local.unsupported:
        local.unsupported = obstacle.message
        context.changed(urgent=True)
        host.events.pod(context.pod, obstacle.reason, obstacle.message, warning=True)
    await context.unless_stopping(asyncio.Event().wait())  # these fields of a pod cannot change
