"""Reports a PythonPolicy's recent failure in its Working condition. The condition never changes what the policy does.

It shows a failure for 20 minutes, or until the policy is changed.
"""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from steersman import ApiError, AsyncClient
from steersman.clock import Clock, rfc3339
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.definition import GROUP, KIND, WORKING

log = logging.getLogger("control.policies")

CHECK_PERIOD_S: Final = 1.0
RETRY_S: Final = 60.0
MESSAGE_MAX: Final = 1024


async def keep_reported(policies: PythonPolicies, client: AsyncClient, clock: Clock) -> None:
    """Keep each policy's status equal to what this member has seen, until cancelled."""
    while True:
        pause_s = CHECK_PERIOD_S
        for policy in policies.present():
            failure = policy.recent_failure and policy.recent_failure[:MESSAGE_MAX]
            if failure == policies.reported_failures.get(policy.name):
                continue
            # Serves 0.9.0: it turns a policy off if this condition has an observedGeneration, so there is none.
            condition = {
                "type": WORKING,
                "status": "False",
                "reason": "FunctionFailed",
                "message": failure,
                "lastTransitionTime": rfc3339(clock.now()),
            }
            patch = {"status": {"conditions": [condition]} if failure else None}
            try:
                await client.patch(f"{GROUP}/v1/{KIND}", policy.name, patch, "", subresource="status")
            except ApiError as error:
                log.warning("cannot write the status of policy %s: %s", policy.name, error)
                pause_s = RETRY_S
        await asyncio.sleep(pause_s)
