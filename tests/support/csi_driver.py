"""A CSI driver whose volumes are folders of the host, in as little code as it takes. It can also fail, hang, and do a
thing without saying so.

    python -m tests.support.csi_driver --name files.example.com --node NODE --kubelet /var/lib/kubelet --data /var/lib/files

registers itself as the sidecar node-driver-registrar would; the attributes of volumes are those of Kubernetes' own
drivers for tests.
"""

# ruff: noqa: N802 - gRPC's names

from __future__ import annotations

import argparse
import os
import signal
import threading
from collections import defaultdict, deque
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc

from steersman_node.host import mounts
from steersman_node.plugins import registration_pb2 as registration
from steersman_node.plugins import registration_pb2_grpc
from steersman_node.volumes.csi import csi_pb2 as csi
from steersman_node.volumes.csi import csi_pb2_grpc

Can = csi.NodeServiceCapability.RPC
EVERYTHING = (Can.STAGE_UNSTAGE_VOLUME, Can.GET_VOLUME_STATS, Can.EXPAND_VOLUME, Can.SINGLE_NODE_MULTI_WRITER)


class Trouble:
    """What becomes of a call: refused with a code, or held up until `heal`; `done`: but carried out all the same."""

    def __init__(self, code: grpc.StatusCode | None = None, *, done: bool = False) -> None:
        self.code = code
        self.done = done
        self.met = threading.Event()
        self._healed = threading.Event()

    def heal(self) -> None:
        self._healed.set()

    def meet(self, context: Any) -> None:
        self.met.set()
        if self.code is not None:
            context.abort(self.code, "as the test wants it")
        self._healed.wait(60)


class Driver(csi_pb2_grpc.IdentityServicer, csi_pb2_grpc.NodeServicer, registration_pb2_grpc.RegistrationServicer):
    """Attributes:
    calls: the methods that were called, those about volumes alone, with their requests.
    trouble: by method, for its next calls in turn.
    """

    def __init__(
        self,
        name: str,
        data: Path,
        node: str = "node-1",
        *,
        capabilities: Iterable[int] = EVERYTHING,
        max_volumes: int = 0,
        topology: dict[str, str] | None = None,
    ) -> None:
        self.name = name
        self.data = data
        self.node = node
        self.capabilities = tuple(capabilities)
        self.max_volumes = max_volumes
        self.topology = topology or {}
        self.calls: list[tuple[str, Any]] = []
        self.trouble: defaultdict[str, deque[Trouble]] = defaultdict(deque)
        self.registered = threading.Event()
        self.refusal = ""
        self._servers: list[grpc.Server] = []
        self._endpoint = Path()

    @property
    def methods(self) -> list[str]:
        return [method.removesuffix("Volume") for method, _ in self.calls]

    def last(self, method: str) -> Any:
        """The request of the last such call."""
        return next(request for name, request in reversed(self.calls) if name == method)

    # --- sockets ---

    def serve(self, endpoint: Path, registry: Path | None = None) -> None:
        """Listen; with `registry`, also where the agent looks for drivers."""
        self._endpoint = endpoint
        self._open(endpoint, csi_pb2_grpc.add_IdentityServicer_to_server, csi_pb2_grpc.add_NodeServicer_to_server)
        if registry is not None:
            self._open(registry / f"{self.name}-reg.sock", registration_pb2_grpc.add_RegistrationServicer_to_server)

    def _open(self, socket: Path, *services: Any) -> None:
        socket.parent.mkdir(parents=True, exist_ok=True)
        socket.unlink(missing_ok=True)
        server = grpc.server(ThreadPoolExecutor(16))
        for service in services:
            service(self, server)
        server.add_insecure_port(f"unix:{socket}")
        server.start()
        self._servers.append(server)

    def stop(self) -> None:
        for waiting in self.trouble.values():
            for one in waiting:
                one.heal()
        for server in self._servers:
            server.stop(0).wait()
        self._servers.clear()

    # --- Registration ---

    def GetInfo(self, request: Any, context: Any) -> registration.PluginInfo:
        return registration.PluginInfo(
            type="CSIPlugin", name=self.name, endpoint=str(self._endpoint), supported_versions=["1.0.0"]
        )

    def NotifyRegistrationStatus(self, request: Any, context: Any) -> registration.RegistrationStatusResponse:
        self.refusal = request.error
        if request.plugin_registered:
            self.registered.set()
        return registration.RegistrationStatusResponse()

    # --- Identity ---

    def GetPluginInfo(self, request: Any, context: Any) -> csi.GetPluginInfoResponse:
        return csi.GetPluginInfoResponse(name=self.name, vendor_version="1")

    def GetPluginCapabilities(self, request: Any, context: Any) -> csi.GetPluginCapabilitiesResponse:
        return csi.GetPluginCapabilitiesResponse()

    def Probe(self, request: Any, context: Any) -> csi.ProbeResponse:
        return csi.ProbeResponse()

    # --- Node ---

    def NodeGetCapabilities(self, request: Any, context: Any) -> csi.NodeGetCapabilitiesResponse:
        capabilities = [csi.NodeServiceCapability(rpc=Can(type=one)) for one in self.capabilities]
        return csi.NodeGetCapabilitiesResponse(capabilities=capabilities)

    def NodeGetInfo(self, request: Any, context: Any) -> csi.NodeGetInfoResponse:
        topology = csi.Topology(segments=self.topology) if self.topology else None
        return csi.NodeGetInfoResponse(
            node_id=self.node, max_volumes_per_node=self.max_volumes, accessible_topology=topology
        )

    def _called(self, method: str, request: Any, context: Any, work: Any) -> None:
        self.calls.append((method, request))
        trouble = self.trouble[method].popleft() if self.trouble[method] else None
        if trouble is None or trouble.done:
            work()
        if trouble is not None:
            trouble.meet(context)

    def NodeStageVolume(self, request: Any, context: Any) -> csi.NodeStageVolumeResponse:
        block = request.volume_capability.HasField("block")
        work = (lambda: None) if block else lambda: self._bind(self._folder(request), request.staging_target_path)
        self._called("NodeStageVolume", request, context, work)
        return csi.NodeStageVolumeResponse()

    def NodeUnstageVolume(self, request: Any, context: Any) -> csi.NodeUnstageVolumeResponse:
        self._called("NodeUnstageVolume", request, context, lambda: mounts.unmount(request.staging_target_path))
        return csi.NodeUnstageVolumeResponse()

    def NodePublishVolume(self, request: Any, context: Any) -> csi.NodePublishVolumeResponse:
        def publish() -> None:
            target = Path(request.target_path)
            if request.volume_capability.HasField("block"):
                target.touch()
                self._bind(Path(request.volume_context.get("device", "/dev/null")), target)
                return
            target.mkdir(exist_ok=True)
            if Can.STAGE_UNSTAGE_VOLUME in self.capabilities and not request.volume_id.startswith("csi-"):
                self._bind(Path(request.staging_target_path), target)
            else:
                self._bind(self._folder(request), target)

        self._called("NodePublishVolume", request, context, publish)
        return csi.NodePublishVolumeResponse()

    def NodeUnpublishVolume(self, request: Any, context: Any) -> csi.NodeUnpublishVolumeResponse:
        def unpublish() -> None:
            target = Path(request.target_path)
            mounts.unmount(target)
            if target.is_dir():
                target.rmdir()
            target.unlink(missing_ok=True)

        self._called("NodeUnpublishVolume", request, context, unpublish)
        return csi.NodeUnpublishVolumeResponse()

    def NodeExpandVolume(self, request: Any, context: Any) -> csi.NodeExpandVolumeResponse:
        self._called("NodeExpandVolume", request, context, lambda: None)
        return csi.NodeExpandVolumeResponse(capacity_bytes=request.capacity_range.required_bytes)

    def NodeGetVolumeStats(self, request: Any, context: Any) -> csi.NodeGetVolumeStatsResponse:
        self._called("NodeGetVolumeStats", request, context, lambda: None)
        disk = os.statvfs(request.volume_path)
        unit = csi.VolumeUsage
        size = unit(unit=unit.BYTES, total=1000, used=600, available=400)
        return csi.NodeGetVolumeStatsResponse(usage=[size, unit(unit=unit.INODES, total=disk.f_files, used=7)])

    def _folder(self, request: Any) -> Path:
        folder = self.data / request.volume_id
        folder.mkdir(parents=True, exist_ok=True)
        return folder

    @staticmethod
    def _bind(source: Path, target: str | Path) -> None:
        """Mount once, however often it is asked for."""
        table = Path("/proc/self/mountinfo").read_text()
        if f" {target} " not in table:
            mounts.mount(str(source), target, flags=mounts.MS_BIND)


def main() -> None:
    """Serve until stopped."""
    parser = argparse.ArgumentParser()
    parser.add_argument("--name", required=True)
    parser.add_argument("--node", required=True)
    parser.add_argument("--kubelet", type=Path, default=Path("/var/lib/kubelet"))
    parser.add_argument("--data", type=Path, required=True)
    flags = parser.parse_args()
    driver = Driver(flags.name, flags.data, flags.node)
    driver.serve(flags.kubelet / "plugins" / flags.name / "csi.sock", flags.kubelet / "plugins_registry")
    signal.sigwait({signal.SIGTERM, signal.SIGINT})
    driver.stop()


if __name__ == "__main__":
    main()
