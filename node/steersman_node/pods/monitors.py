"""Tasks that run beside a pod's containers until its worker cancels them: deadline, storage, token renewal."""

from __future__ import annotations

import logging
from typing import Protocol

from steersman._wallclock import Alarm, uptime
from steersman.clock import parse_time
from steersman_common.kubelet.status import deadline_failure
from steersman_node.pods import misplaced, storage
from steersman_node.pods.context import PodContext
from steersman_node.state.tokens import ServiceAccountTokens, TokenError

log = logging.getLogger(__name__)

USAGE_PERIOD_S = 10.0  # the kubelet's interval for measuring disk usage; each measurement walks the pod's directories
MAX_DATA_PERIOD_S = 600.0  # the longest pause between two searches for misplaced data
EVICTION_GRACE_S = 1.0  # the grace period of a pod that exceeds its storage limit, as in the kubelet


class MonitoredPod(PodContext, Protocol):
    """The part of the pod worker's interface that these tasks use."""

    def end(self, reason: str, message: str, grace: float) -> None: ...
    def surroundings_changed(self) -> None: ...


async def enforce_deadline(context: MonitoredPod, seconds: int) -> None:
    """End the pod when it has been active for `seconds`. A suspend counts, and a clock jump does not."""
    clock = context.host.clock
    age = clock.now().timestamp() - parse_time(context.local.start_time).timestamp()
    alarm, deadline = Alarm(clock, context.host.sleep), uptime(clock) + seconds - max(0.0, age)
    while await alarm.wait(max(0.0, deadline - uptime(clock))):
        pass
    reason, message = deadline_failure(context.pod)
    context.host.events.pod(context.pod, reason, message)
    context.end(reason, message, float(context.pod.spec.termination_grace_period_seconds))


async def enforce_storage_limits(context: MonitoredPod) -> None:
    """Evict the pod when it exceeds an ephemeral storage limit."""
    excess = ""
    while not excess:
        await context.host.sleep(USAGE_PERIOD_S)
        try:
            excess = await storage.excess(context.host, context.pod)
        except OSError as error:  # the next measurement may succeed
            log.warning("cannot measure the ephemeral storage usage of pod %s: %s", context.pod.key, error)
    context.host.events.pod(context.pod, "Evicted", excess, warning=True)
    context.end("Evicted", excess, EVICTION_GRACE_S)


async def warn_of_misplaced_data(context: MonitoredPod) -> None:
    """Warn for as long as a container writes past its claim. Most programs write at once, so the pauses grow."""
    pause_s = USAGE_PERIOD_S
    while True:
        await context.host.sleep(pause_s)
        pause_s = min(2 * pause_s, MAX_DATA_PERIOD_S)
        for data in await misplaced.find(context.host, context.pod, context.local):
            if misplaced.was_warned_at_start(context.pod, data.container):
                continue
            message = (
                f"Container {data.container} writes to its image's VOLUME {', '.join(data.paths)}, which is deleted when "
                f'the container stops. Its claim "{data.claim}" at {data.claim_path} is empty. '
                "To keep these files, copy them to the claim, and then mount the claim at the VOLUME's path"
            )
            context.host.events.pod(context.pod, "DataOutsideClaim", message, warning=True)


async def renew_tokens(context: MonitoredPod, tokens: ServiceAccountTokens) -> None:
    """Renew the tokens in the pod's volumes before they expire."""
    alarm = Alarm(tokens.clock, context.host.sleep)
    while True:
        await alarm.wait(tokens.next_in(context.pod))
        try:
            await tokens.obtain(context.pod)
        except TokenError as error:
            log.warning("cannot renew the service account token of pod %s: %s", context.pod.key, error)
        context.surroundings_changed()
