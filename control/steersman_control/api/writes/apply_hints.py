"""Names the fix where server-side apply gives Kubernetes' answer, but not the answer that the user expects.

- A Deployment cannot change to `Recreate`, because its defaulted `rollingUpdate` has no owner and stays.
- A key that is removed from a Secret's `stringData` stays, because it was stored in `data`.
- `rules` in an aggregated ClusterRole competes with the aggregation controller, even if it is empty.
- A custom resource is refused for a null, which every other kind of write drops.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from steersman.document import Document
from steersman.errors import ApiError, Cause, invalid
from steersman_common.text.shell import shell_command
from steersman_control.registry import Resource
from steersman_control.registry.documents import value_at
from steersman_control.registry.managedfields.fieldset import Fields

_CLUSTER_ROLES: Final = "clusterroles.rbac.authorization.k8s.io"
_RECREATE_PATCH: Final = '{"spec":{"strategy":{"type":"Recreate","rollingUpdate":null}}}'
_AGGREGATED_RULES: Final = (
    "a controller fills in the rules of a ClusterRole that has an aggregationRule. Applying `rules`, even if it is "
    "empty, conflicts with that controller, and a forced apply briefly revokes the permissions. Remove `rules` from "
    "the manifest"
)
_NULL_IN_MANIFEST: Final = (
    "Server-side apply does not drop a null. Omit the field from the manifest, or give it a value"
)


def warnings(resource: Resource, config: Document, previous_fields: Fields, result: Document) -> list[str]:
    """Return the warnings for an apply. `previous_fields` are those that the manager had applied before."""
    if resource.qualified == "secrets":
        return _secret_warnings(config, previous_fields, result)
    if resource.qualified == _CLUSTER_ROLES and _sets_aggregated_rules(config):
        return [f"rules: {_AGGREGATED_RULES}"]
    return []


def emptied_warning(path: str) -> str:
    """Return the warning for an apply that removes all contents of a custom resource's field, but not the field."""
    return (
        f"{path}: this apply removes the field's last contents. Kubernetes would make the field null, and refuse the "
        "apply. There, omit the field from the manifest, or remove it with a patch first"
    )


@contextmanager
def added_to_errors(resource: Resource, config: Document) -> Iterator[None]:
    """Add the fix, if it is known, to an error that refuses an apply."""
    try:
        yield
    except ApiError as error:
        raise _with_hints(error, resource, config) from None


def _with_hints(error: ApiError, resource: Resource, config: Document) -> ApiError:
    if error.reason == "Invalid":
        causes = tuple(_with_hint(cause, resource, config) for cause in error.causes)
        if causes != tuple(error.causes):
            return invalid(error.kind, error.name, causes, group=error.group)
    is_about_rules = any(cause.field == ".rules" for cause in error.causes)
    if is_about_rules and resource.qualified == _CLUSTER_ROLES and _sets_aggregated_rules(config):
        return ApiError(error.reason, f"{error.message}\nHint: {_AGGREGATED_RULES}", causes=error.causes)
    return error


def _with_hint(cause: Cause, resource: Resource, config: Document) -> Cause:
    """Add the fix to a cause. kubectl prints the causes of an invalid object, and not the error's message."""
    if resource.qualified == "deployments.apps" and _is_leftover_rolling_update(cause, config):
        metadata = config["metadata"]
        command = shell_command(
            "kubectl patch deployment {} --type=merge --patch={}",
            metadata["name"],
            _RECREATE_PATCH,
            namespace=metadata["namespace"],
        )
        hint = (
            "Server-side apply removes rollingUpdate only if an earlier apply has set it. If only applies have written "
            "this Deployment, first apply the strategy {type: RollingUpdate, rollingUpdate: {maxSurge: 25%}}, and then "
            "Recreate. Otherwise run this once and apply again, after which changing the type back needs "
            f"--force-conflicts: {command}"
        )
    elif resource.is_custom and cause.reason == "FieldValueTypeInvalid" and cause.message.endswith(': "null"'):
        hint = _NULL_IN_MANIFEST
    else:
        return cause
    return dataclasses.replace(cause, message=f"{cause.message}. {hint}")


def _is_leftover_rolling_update(cause: Cause, config: Document) -> bool:
    if (cause.reason, cause.field) != ("FieldValueForbidden", "spec.strategy.rollingUpdate"):
        return False
    return value_at(config, ("spec", "strategy", "rollingUpdate")) is None


def _sets_aggregated_rules(config: Document) -> bool:
    return bool(config.get("aggregationRule")) and "rules" in config


def _secret_warnings(config: Document, previous_fields: Fields, result: Document) -> list[str]:
    """Warn about the keys that the manager no longer applies in `stringData`, and that the Secret still has."""
    configured = {*(config.get("stringData") or ()), *(config.get("data") or ())}
    messages = []
    for element in previous_fields.get("f:stringData", ()):
        key = element.removeprefix("f:")
        if key in configured or key not in result.get("data", ()):
            continue
        command = shell_command(
            "kubectl patch secret {} --type=merge --patch={}",
            result["metadata"]["name"],
            f'{{"data":{{"{key}":null}}}}',
            namespace=result["metadata"]["namespace"],
        )
        messages.append(
            f"stringData.{key} is no longer applied, but the key stays in the Secret: server-side apply can remove "
            f"only keys that were applied in `data`. To remove it, run: {command}"
        )
    return messages
