"""Maintains the default FlowSchemas and priority levels, and each FlowSchema's Dangling condition. Runs on the leader.

A modified default gets its spec restored, unless its annotation `apf.kubernetes.io/autoupdate-spec` is "false".
Mandatory objects are always restored, except that users may set the shares of `exempt`. A deleted default is recreated
within a minute.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping
from contextlib import aclosing
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.clock import rfc3339
from steersman.document import Document
from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.flowcontrol.defaults import AUTOUPDATE, LEVELS, MANDATORY, SCHEMAS
from steersman_control.api.flowcontrol.flows import PREFIX
from steersman_control.registry.kinds.flowcontrol import FLOW_SCHEMAS, PRIORITY_LEVELS

log = logging.getLogger("control.bootstrap")

ACTOR: Final = "api-priority-and-fairness"
CHECK_PERIOD_S: Final = 60.0


def repaired(existing: Mapping[str, Any], default: Document) -> Document | None:
    """Return the repaired version of a default object, or None if it needs no change. Pure."""
    metadata, spec = existing["metadata"], default["spec"]
    if metadata["name"] in MANDATORY:
        if "exempt" in spec:
            spec = {**spec, "exempt": existing["spec"].get("exempt") or spec["exempt"]}
    else:
        # Without the annotation, an object is updated only if nobody has changed it.
        untouched = "true" if metadata.get("generation") == 1 else "false"
        if (metadata.get("annotations") or {}).get(AUTOUPDATE, untouched) != "true":
            return None
    return None if existing["spec"] == spec else {**existing, "spec": spec}


async def ensure(client: AsyncClient) -> None:
    """Create or repair the default objects. Raises ApiError if the store refuses."""
    client = client.acting_as(ACTOR)
    missing: list[Document] = []
    for resource, documents in ((PRIORITY_LEVELS, LEVELS), (FLOW_SCHEMAS, SCHEMAS)):
        stored = {item["metadata"]["name"]: item for item in await client.list(resource.plural, "")}
        for default in documents:
            name = default["metadata"]["name"]
            if name not in stored:
                missing.append(default)
            elif (change := repaired(stored[name], default)) is not None:
                try:
                    await client.update(change)
                    log.info("reconciled %s %s", resource.kind, name)
                except ApiError as error:
                    _tolerate(error, f"reconcile {resource.kind} {name}")
    if not missing:
        return
    results = await client.batch([client.create_request(document) for document in missing])
    for document, result in zip(missing, results, strict=True):
        if result.error is not None:
            _tolerate(result.error, f"create {document['kind']} {document['metadata']['name']}")
    log.info("created %d default priority levels and FlowSchemas", sum(result.error is None for result in results))


def _tolerate(error: ApiError, action: str) -> None:
    """Ignore an error caused by a concurrent change; the next round checks again."""
    if error.reason == "ServiceUnavailable":
        raise error
    if error.reason not in ("AlreadyExists", "Conflict", "NotFound"):
        log.warning("cannot %s: %s", action, error)


async def keep(client: AsyncClient, every_s: float = CHECK_PERIOD_S) -> None:
    """Reconcile the default objects periodically, until cancelled."""
    while True:
        await asyncio.sleep(every_s)
        await ensure(client)


async def report_dangling(context: ApiContext, client: AsyncClient) -> None:
    """Keep the condition Dangling of every FlowSchema up to date, until cancelled."""
    client = client.acting_as(ACTOR)
    changes: Any = context.store.watch(PREFIX, context.store.revision)
    async with aclosing(changes):
        await update_conditions(context, client)
        async for batch in changes:
            if batch.events:
                await update_conditions(context, client)


async def update_conditions(context: ApiContext, client: AsyncClient) -> None:
    """Update the Dangling conditions that are out of date."""
    levels = {
        registry.decode_stored(kv.value)["metadata"]["name"] for kv in context.store.present(PRIORITY_LEVELS.prefix).kvs
    }
    for kv in context.store.present(FLOW_SCHEMAS.prefix).kvs:
        schema = registry.decode_stored(kv.value)
        conditions = schema.get("status", {}).get("conditions") or []
        existing: Document = next((condition for condition in conditions if condition["type"] == "Dangling"), {})
        desired = _condition(schema["spec"]["priorityLevelConfiguration"]["name"], levels)
        if desired.items() <= existing.items():
            continue
        now = rfc3339(context.clock.now())
        others = [condition for condition in conditions if condition["type"] != "Dangling"]
        status = {"conditions": [*others, {**desired, "lastTransitionTime": now}]}
        try:
            await client.patch(
                FLOW_SCHEMAS.plural, schema["metadata"]["name"], {"status": status}, subresource="status"
            )
        except ApiError as error:
            _tolerate(error, f"update the Dangling condition of FlowSchema {schema['metadata']['name']}")


def _condition(level: str, levels: set[str]) -> Document:
    exists = level in levels
    return {
        "type": "Dangling",
        "status": "False" if exists else "True",
        "reason": "Found" if exists else "NotFound",
        "message": f"This FlowSchema references the PriorityLevelConfiguration object named {json.dumps(level)} "
        + ("and it exists" if exists else "but there is no such object"),
    }
