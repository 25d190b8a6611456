"""Checks of the settings in the namespace kube-system."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Mapping
from typing import Final

from installer.upgradecheck.state import Affected, Cluster
from steersman.client import AsyncClient
from steersman.document import annotations_of
from steersman_common.network import externaladdresses
from steersman_common.settings import DEFAULTS, RETIRED_SWITCHES, spelled_out
from steersman_common.text.shell import shell_command

# The switches whose name in `steer cluster defaults` differs from their annotation's.
_COMMAND_NAMES: Final = {
    "check-source-addresses": "source-address-check",
    "default-apparmor-profile": "apparmor-profile",
    "fixed-open-files-limit": "open-files-limit",
}


def stored(cluster: Cluster) -> Mapping[str, str] | None:
    """Return the annotations of kube-system, or None if they cannot be read."""
    systems = (item for item in cluster.all("namespaces") if item["metadata"]["name"] == "kube-system")
    return next(map(annotations_of, systems), None)


# Serves 0.9.0: its hosts then behave as the upgraded ones do.
def unadopted(annotations: Mapping[str, str]) -> dict[str, str]:
    """Return the annotations that an upgrade implies, and that can affect applications."""
    missing = spelled_out(annotations)
    return {key: value for key, value in missing.items() if key not in DEFAULTS or key == externaladdresses.ENABLED}


def defaults(cluster: Cluster) -> Iterator[Affected]:
    """Find the switches that are off, and that the upgrade would turn on."""
    if (annotations := stored(cluster)) is None:
        return
    for key in unadopted(annotations):
        name = key.partition("/")[2]
        name = _COMMAND_NAMES.get(name, name)
        adopt = shell_command("steer cluster defaults --adopt {}", name)
        if key in annotations:
            removal = shell_command("steer annotate namespace kube-system {}", f"{key}-")
            yield Affected(f"{name} is turned off: {removal} && {adopt}", breaks=True)
        elif key in RETIRED_SWITCHES:
            yield Affected(f"{name}: {adopt}", breaks=True)
        else:
            refusal = shell_command("steer annotate namespace kube-system {}", f"{key}=false")
            yield Affected(f"{name}: `{adopt}`, or to keep it off, `{refusal}`", breaks=True)


async def missing_settings(client: AsyncClient) -> AsyncIterator[str]:
    """Find the behaviour that a rollback would turn off, because somebody has removed or changed its annotation."""
    for key, value in spelled_out(annotations_of(await client.get("namespaces", "kube-system"))).items():
        yield shell_command("steer annotate namespace kube-system --overwrite {}", f"{key}={value}")
