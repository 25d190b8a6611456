"""The leader type-checks each ValidatingAdmissionPolicy against the kinds that it matches, and writes its status."""

from __future__ import annotations

from contextlib import aclosing
from typing import Any

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.registry.kinds.admissionpolicies import POLICIES
from steersman_control.registry.policies.typechecking import warnings


async def check_policies(context: ApiContext, client: AsyncClient) -> None:
    """Type-check each policy whose status is out of date, now and after each change, until cancelled."""
    changes: Any = context.store.watch(POLICIES.prefix, context.store.revision)
    async with aclosing(changes):
        await _check_all(context, client)
        async for batch in changes:
            if batch.events:
                await _check_all(context, client)


async def _check_all(context: ApiContext, client: AsyncClient) -> None:
    for kv in context.store.present(POLICIES.prefix).kvs:
        policy = registry.decode_stored(kv.value)
        metadata, old_status = policy["metadata"], policy.get("status", {})
        if old_status.get("observedGeneration") == metadata["generation"] or "deletionTimestamp" in metadata:
            continue
        expression_warnings = warnings(policy["spec"], context.registry.resources)
        checked: dict[str, Any] = {
            "expressionWarnings": expression_warnings or None
        }  # a merge patch: null removes earlier warnings
        status = {"observedGeneration": metadata["generation"], "typeChecking": checked}
        try:
            await client.patch(POLICIES.plural, metadata["name"], {"status": status}, subresource="status")
        except ApiError as error:
            if error.reason != "NotFound":
                raise
