"""Finds what a user has changed by hand in an installation's objects.

The section `alerting` of Prometheus' configuration is kept. Any other field that an update overwrites gets a warning.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

import yaml

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.notfound import or_none
from steersman_monitoring import manifests, verbatim
from steersman_monitoring.alertmanager import configuration as alertmanager
from steersman_monitoring.settings import FIELD_MANAGER, NAMESPACE

CONFIG_FILE: Final = "prometheus.yml"


def fields_of_installation(document: Document) -> dict[str, Any] | None:
    """Return the fields that an installation set and nobody has changed since, or None if it never wrote the object."""
    for entry in document["metadata"].get("managedFields", ()):
        if entry["manager"] == FIELD_MANAGER:
            return dict(entry.get("fieldsV1", {}))
    return None


def added_keys(config_map: Document) -> set[str]:
    """Return the keys of a ConfigMap that a user added or changed."""
    owned = (fields_of_installation(config_map) or {}).get("f:data", {})
    return {key for key in config_map.get("data", {}) if f"f:{key}" not in owned}


async def own_alerting(client: AsyncClient) -> dict[str, Any]:
    """Return what a user has put into the section `alerting` of Prometheus' configuration. Raises ApiError."""
    section = _parsed(await or_none(client.get("configmaps", "prometheus", NAMESPACE))).get("alerting")
    if not isinstance(section, dict):
        return {}
    installed = alertmanager.alerting()["alertmanagers"]
    section["alertmanagers"] = [entry for entry in section.get("alertmanagers") or () if entry not in installed]
    return {key: value for key, value in section.items() if value}


def describe_alertmanagers(alerting: dict[str, Any]) -> list[str]:
    """Name the Alertmanagers of a user's section `alerting`."""
    descriptions = []
    for entry in alerting.get("alertmanagers", ()):
        try:
            targets = ", ".join(target for static in entry["static_configs"] for target in static["targets"])
        except (KeyError, TypeError):
            targets = ""
        descriptions.append(f"your Alertmanager at {targets}" if targets else "your Alertmanager")
    return descriptions


async def overwritten(client: AsyncClient, objects: Sequence[Document]) -> list[str]:
    """Return a warning for each object in which applying these would overwrite a user's change. Raises ApiError."""
    results = await client.apply(
        objects, namespace=NAMESPACE, server_side=True, field_manager=FIELD_MANAGER, dry_run=True
    )
    warnings = []
    for document, result in zip(objects, results, strict=True):
        if result.error is None or result.error.reason != "Conflict":
            continue
        name = f"{document['kind']} {document['metadata']['name']}"
        fields = [cause.field for cause in result.error.causes]
        if name == "ConfigMap prometheus" and await _only_alerting_was_edited(client):
            continue
        warnings.append(f"the installation overwrites your changes to the {name}: {', '.join(fields)}")
    return warnings


async def _only_alerting_was_edited(client: AsyncClient) -> bool:
    """Compare Prometheus' files, without `alerting`, to the checksum that the last installation left."""
    deployment = await or_none(client.get("deployments", "prometheus", NAMESPACE))
    rules = await or_none(client.get("configmaps", "prometheus-rules", NAMESPACE))
    if deployment is None or rules is None:
        return False
    config = _parsed(await client.get("configmaps", "prometheus", NAMESPACE))
    config.pop("alerting", None)
    ignored = added_keys(rules)
    installed_rules = {key: text for key, text in sorted(rules.get("data", {}).items()) if key not in ignored}
    checksum = manifests.checksum(manifests.prometheus_files(config, installed_rules))
    return bool(deployment["spec"]["template"]["metadata"].get("annotations", {}).get(manifests.CHECKSUM) == checksum)


def _parsed(config_map: Document | None) -> dict[str, Any]:
    try:
        config = verbatim.load((config_map or {}).get("data", {}).get(CONFIG_FILE, ""))
    except yaml.YAMLError:
        return {}
    return config if isinstance(config, dict) else {}
