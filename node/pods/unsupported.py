"""Holds back a new pod that needs a feature that Steersman lacks (see `steersman_common.pods.podfeatures`).

A pod that has started is never held back: not after the cluster adopts the default, an upgrade, or a reboot.
"""

from __future__ import annotations

from typing import Final

import msgspec

from node.pods import admission
from node.pods.context import PodContext
from steersman_common.kubelet.obstacles import Step
from steersman_common.pods import podfeatures

RECHECK_S: Final = 5.0  # how soon a waiting pod starts after the default is turned off


async def wait_for_features(context: PodContext, document: bytes) -> None:
    """Return when the pod may start. `document` has the fields that the pod's view drops. Raises Stopping."""
    host, local = context.host, context.local
    if local.sandbox_ready or local.every():
        return
    spec = msgspec.json.decode(document)["spec"]
    features = podfeatures.missing(spec)
    if not features:
        local.unsupported = ""  # an earlier release may have lacked a feature
        return
    while True:
        obstacle = admission.obstacle(host, context.pod, Step.FEATURES, spec)
        message = obstacle.message if obstacle is not None else ""
        if message != local.unsupported:
            local.unsupported = message
            context.changed(urgent=True)
            if message:
                host.events.pod(context.pod, podfeatures.UNSUPPORTED, message, warning=True)
        if not message:
            break
        await context.pause(RECHECK_S)
    warning = f"The pod starts without {podfeatures.names(features)}, which Steersman does not implement"
    host.events.pod(context.pod, podfeatures.IGNORED, warning, warning=True)
