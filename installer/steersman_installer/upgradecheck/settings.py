"""Checks of the settings in the namespace kube-system."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Final

from steersman.client import AsyncClient
from steersman.document import annotations_of
from steersman_common.images.namespaces import DEFAULT_QUOTA, DEFAULT_SHARE
from steersman_common.network import externaladdresses
from steersman_common.pods import surges
from steersman_common.settings import RETIRED_SWITCHES, spelled_out
from steersman_common.text.shell import shell_command
from steersman_common.volumes import trash
from steersman_installer.upgradecheck.state import Affected, Cluster

# The switches whose name in the previous release's forecast differs from their annotation's.
_FORECAST_NAMES: Final = {
    "check-source-addresses": "source-address-check",
    "default-apparmor-profile": "apparmor-profile",
    "fixed-open-files-limit": "open-files-limit",
}
# The defaults that stop no application, each with its effect and the value that turns it off.
_HARMLESS_DEFAULTS: Final = {
    trash.PERIOD: (f"the trash turns on, so a deleted volume keeps its disk space for {trash.DEFAULT_PERIOD}", "0"),
    DEFAULT_QUOTA: (f"the image quota turns on, so a namespace can fill only {DEFAULT_SHARE} of the registry", "100%"),
    surges.ENABLED: ("fast-scale-up turns on, so autoscalers add pods within seconds of a rise in CPU usage", "false"),
}


def stored(cluster: Cluster) -> Mapping[str, str] | None:
    """Return the annotations of kube-system, or None if they cannot be read."""
    systems = (item for item in cluster.all("namespaces") if item["metadata"]["name"] == "kube-system")
    return next(map(annotations_of, systems), None)


# Serves 0.9.0: its hosts then behave as the upgraded ones do.
def unadopted(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations that an upgrade implies, and that can affect applications."""
    missing = spelled_out(annotations)
    return {key: value for key, value in missing.items() if key not in _HARMLESS_DEFAULTS}


def defaults(cluster: Cluster) -> Iterator[Affected]:
    """Find the switches and settings that are off, and that the upgrade would turn on."""
    if (annotations := stored(cluster)) is None:
        return
    for key in spelled_out(annotations):
        name = key.partition("/")[2]
        name = _FORECAST_NAMES.get(name, name)
        if key in RETIRED_SWITCHES:
            yield Affected(f"{name} can no longer be off: {_annotate(key, 'true')}", breaks=True)
        elif key == externaladdresses.ENABLED:
            choice = f"`{_annotate(key, 'true')}`, or to keep it off, `{_annotate(key, 'false')}`"
            yield Affected(f"{name} needs your choice: {choice}", breaks=True)
        else:
            effect, off = _HARMLESS_DEFAULTS[key]
            yield Affected(f"{effect}. Only if you do not want that: {_annotate(key, off)}")


async def missing_settings(client: AsyncClient) -> AsyncIterator[str]:
    """Find the behaviour that a rollback would turn off, because somebody has removed or changed its annotation."""
    for key, value in spelled_out(annotations_of(await client.get("namespaces", "kube-system"))).items():
        yield _annotate(key, value)


def _annotate(key: str, value: str) -> str:
    """Return a command that sets an annotation with the `steer` of either release."""
    return shell_command("steer annotate namespace kube-system --overwrite {}", f"{key}={value}")
