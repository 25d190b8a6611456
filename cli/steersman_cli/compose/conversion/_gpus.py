"""Converts a service's requests for NVIDIA GPUs to a limit of the resource that NVIDIA's device plug-in provides."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from steersman.document import Document

if TYPE_CHECKING:
    from steersman_cli.compose.conversion.notes import Notes

GPU: Final = "nvidia.com/gpu"
_VISIBLE_DEVICES: Final = "NVIDIA_VISIBLE_DEVICES"
_DRIVER_CAPABILITIES: Final = frozenset(("compat32", "compute", "display", "graphics", "utility", "video"))


def _requests(service: Document) -> Iterator[tuple[Document, tuple[str, ...]]]:
    """The service's device requests, each with the path of its key."""
    reserved = ((service.get("deploy") or {}).get("resources") or {}).get("reservations") or {}
    for request in service.get("gpus") or ():
        yield {"capabilities": ["gpu"]} | request, ("gpus",)
    for request in reserved.get("devices") or ():
        yield request, ("deploy", "resources", "reservations", "devices")
    if service.get("runtime") == "nvidia" and not (service.get("gpus") or reserved.get("devices")):
        yield {"driver": "nvidia"}, ("runtime",)


def _is_for_nvidia(request: Document) -> bool:
    if request.get("driver") == "cdi":
        return all(name.startswith(f"{GPU}=") for name in request.get("device_ids") or [""])
    if request.get("driver"):
        return bool(request["driver"] == "nvidia")
    return not (_DRIVER_CAPABILITIES | {"gpu", "nvidia"}).isdisjoint(request.get("capabilities") or ())


def uses_gpus(service: Document) -> bool:
    return any(_is_for_nvidia(request) for request, _ in _requests(service))


def gpu_count(service: Document, notes: Notes) -> int:
    """How many GPUs the service gets."""
    if service.get("runtime") not in (None, "", "runc", "nvidia"):
        notes.leave_out("only the runtimes runc and nvidia are supported", "runtime", unsafe=True)
    total = 0
    for request, path in _requests(service):
        if not _is_for_nvidia(request):
            notes.leave_out("only NVIDIA GPUs can be reserved", *path, unsafe=True)
        elif devices := request.get("device_ids"):
            notes.change(f"the service gets {len(devices)} of a node's free GPUs, not the named ones", *path)
            total += len(devices)
        elif (count := int(request.get("count", -1))) < 0:
            notes.change("the service gets one GPU instead of all: reserve a `count` of GPUs for more", *path)
            total += 1
        else:
            total += count
    return total


def gpu_environment(service: Document) -> Document:
    """The service's environment, changed as Docker changes it for a container with GPUs.

    The service's own list of visible GPUs is dropped. It would override the plug-in's, and expose other pods' GPUs.
    """
    environment: Document = dict(service.get("environment") or {})
    requests = [request for request, _ in _requests(service) if _is_for_nvidia(request)]
    if requests:
        environment.pop(_VISIBLE_DEVICES, None)
    requested = {capability for request in requests for capability in request.get("capabilities") or ()}
    if capabilities := sorted(requested & _DRIVER_CAPABILITIES):
        environment["NVIDIA_DRIVER_CAPABILITIES"] = ",".join(capabilities)
    return environment
