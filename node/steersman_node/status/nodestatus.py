"""Builds the Node's status: capacity, conditions and images. `NodeStatus` does no I/O; `Observer` reads the host."""

from __future__ import annotations

import os
import platform
import shutil
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from steersman import quantity
from steersman.document import Document
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_common.kubelet.nodeconditions import node_conditions
from steersman_common.network import podencryption
from steersman_common.network.externaladdresses import ExternalPorts
from steersman_common.network.nodebalancer import PORTS_IN_USE, PortsInUse, format_ports
from steersman_common.nodes import conditionfields
from steersman_common.nodes.conditionfields import ConditionFields, PodNetworkProblem
from steersman_common.volumes.hostdata import DockerData
from steersman_common.volumes.room import DiskFloor, DiskFloors
from steersman_common.wellknown import ARCH_LABEL, BETA_ARCH_LABEL, BETA_OS_LABEL, HOSTNAME, OS_LABEL
from steersman_net.diagnosis import Problem
from steersman_net.encryption.keeper import EncryptionStatus
from steersman_node.checks.system import read_text
from steersman_node.devices.registry import DeviceCount
from steersman_node.metrics.host import parse_meminfo
from steersman_node.runtime.interface import Image
from steersman_node.settings.agent import MAX_PODS
from steersman_node.settings.pressure import MEMORY, STORAGE, PressureSettings
from steersman_node.settings.registration import Registration
from steersman_node.status.features import feature_fields
from steersman_node.volumes import layouts

MAX_IMAGES = 50  # the status lists only the largest images, as the kubelet's does
POD_NETWORK_PROBLEM = PodNetworkProblem.TYPE
INITIAL_UID_MAP = ["0", "0", "4294967295"]  # of a process that is in no user namespace


@dataclass(frozen=True, slots=True)
class HostFacts:
    """The host's properties that are fixed while it is up. Sizes are in bytes."""

    cpus: int
    memory: int
    disk: int
    machine_id: str
    system_uuid: str
    boot_id: str
    kernel: str
    os_image: str
    architecture: str
    max_pods: int = MAX_PODS
    swap: int = 0
    in_user_namespace: bool = False
    has_btrfs: bool = False


class Observer:
    """Reads the host's properties. The disk capacity is that of the data directory's file system."""

    def __init__(self, data_dir: Path) -> None:
        self._data_dir = data_dir

    def facts(self) -> HostFacts:
        release = dict(line.split("=", 1) for line in read_text("/etc/os-release").splitlines() if "=" in line)
        machine = platform.machine()
        meminfo = parse_meminfo(read_text("/proc/meminfo"))
        return HostFacts(
            cpus=len(os.sched_getaffinity(0)),
            memory=meminfo.get("MemTotal", 0),
            disk=shutil.disk_usage(self._data_dir).total,
            machine_id=read_text("/etc/machine-id").strip(),
            system_uuid=read_text("/sys/class/dmi/id/product_uuid").strip()
            or read_text("/etc/machine-id").strip(),  # as a kubelet does
            boot_id=read_text("/proc/sys/kernel/random/boot_id").strip(),
            kernel=platform.release(),
            os_image=release.get("PRETTY_NAME", "Linux").strip('"'),
            architecture={"x86_64": "amd64", "aarch64": "arm64"}.get(machine, machine),
            swap=meminfo.get("SwapTotal", 0),
            has_btrfs=not layouts.BtrfsImage.unsupported_reason(),
            in_user_namespace=read_text("/proc/self/uid_map").split() not in ([], INITIAL_UID_MAP),
        )


def capacity(facts: HostFacts) -> dict[str, str]:
    return {
        "cpu": str(facts.cpus),
        "memory": f"{facts.memory >> 10}Ki",
        "ephemeral-storage": f"{facts.disk >> 10}Ki",
        "pods": str(facts.max_pods),
    }


def allocatable(facts: HostFacts, settings: PressureSettings) -> dict[str, str]:
    """Return the capacity minus the reservations and the hard eviction thresholds."""
    millicores = facts.cpus * 1000
    return {
        "cpu": quantity.render("cpu", millicores - settings.withheld("cpu", millicores)),
        MEMORY: f"{(facts.memory - settings.withheld(MEMORY, facts.memory)) >> 10}Ki",
        STORAGE: quantity.render(STORAGE, facts.disk - settings.withheld(STORAGE, facts.disk)),
        "pods": str(facts.max_pods),
    }


class NodeStatus:
    """Builds successive Node statuses, and tracks the conditions' transition times."""

    def __init__(
        self,
        name: str,
        address: str,
        facts: HostFacts,
        runtime_version: str,
        settings: PressureSettings,
        registration: Registration,
        *,
        kubelet_port: int = 0,
    ) -> None:
        self._kubelet_port = kubelet_port
        self._registration = registration
        self._name = name
        self._address = address
        self._facts = facts
        self._runtime_version = runtime_version
        self._since: dict[str, tuple[str, str]] = {}
        self._last: Document | None = None
        self._resources = capacity(facts), allocatable(facts, settings)

    def document(
        self,
        pressure: Collection[str],
        images: Sequence[Image],
        *,
        problem: str,
        now: str,
        volumes: Sequence[str] = (),
        devices: Mapping[str, DeviceCount] | None = None,
        meshed: bool = False,
        network_problem: Problem | None = None,
        ports_in_use: Collection[str] = (),
        encryption: EncryptionStatus | None = None,
        ipv6: str = "",
        floors: tuple[DiskFloor, ...] = (),
        external_ports: ExternalPorts | None = None,
        docker_data: DockerData | None = None,
    ) -> tuple[Document, bool]:
        """Return the NodeStatus document, and whether anything but the heartbeat times has changed.

        - `problem`: why the node cannot run pods, or "".
        - `volumes`: the volumes that are on this node, for `volumesInUse`.
        - `meshed`: whether the node's proxy serves the mesh.
        - `network_problem`: the fault that the pod network's self-test found.
        - `ports_in_use`: the ports of LoadBalancer Services that the host already uses.
        - `floors`: what other programs must leave free on the node's disks.
        """
        conditions = node_conditions(pressure, problem)
        messages: dict[ConditionFields, str] = {}
        if floors:
            messages[DiskFloors(floors)] = next(
                each["message"] for each in conditions if each["type"] == DiskFloors.TYPE
            )
        if docker_data is not None:
            messages[docker_data] = ""
        if meshed:
            details = {"reason": "ProxyListens", "message": "the node's proxy serves the mesh"}
            conditions.append({"type": "MeshReady", "status": "True", **details})
        if network_problem:
            details = {"reason": network_problem.reason, "message": network_problem.message}
            conditions.append({"type": POD_NETWORK_PROBLEM, "status": str(network_problem.is_own), **details})
            messages[network_problem.fields] = details["message"]
        else:
            self._since.pop(POD_NETWORK_PROBLEM, None)
        if ports_in_use:
            details = {"reason": "UsedByHost", "message": format_ports(ports_in_use)}
            conditions.append({"type": PORTS_IN_USE, "status": "True", **details})
            messages[PortsInUse(tuple(sorted(ports_in_use)))] = details["message"]
        else:
            self._since.pop(PORTS_IN_USE, None)
        if external_ports:
            details = {"reason": "ServedByNode", "message": external_ports.message}
            conditions.append({"type": ExternalPorts.TYPE, "status": "True", **details})
            messages[external_ports] = external_ports.message
        else:
            self._since.pop(ExternalPorts.TYPE, None)
        if encryption:
            details = {"reason": encryption.reason, "message": encryption.message}
            conditions.append({"type": podencryption.CONDITION, "status": str(encryption.works), **details})
            if encryption.fields:
                messages[encryption.fields] = details["message"]
        else:
            self._since.pop(podencryption.CONDITION, None)
        for condition in conditions:
            transition = self._since.get(condition["type"])
            if transition is None or transition[0] != condition["status"]:
                transition = self._since[condition["type"]] = (condition["status"], now)
            condition["lastTransitionTime"] = transition[1]
        facts, external_ip = self._facts, self._registration.external_ip
        largest = sorted(images, key=lambda image: (-image.size_bytes, image.name))[:MAX_IMAGES]
        counts = (devices or {}).items()
        status: Document = {
            "capacity": self._resources[0] | {name: str(count.capacity) for name, count in counts},
            "allocatable": self._resources[1] | {name: str(count.healthy) for name, count in counts},
            "conditions": conditions,
            "addresses": [
                *({"type": "InternalIP", "address": address} for address in (self._address, ipv6) if address),
                *([{"type": "ExternalIP", "address": external_ip}] if external_ip else []),
                {"type": "Hostname", "address": self._name},
            ],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": self._kubelet_port}},
            "nodeInfo": {
                "machineID": facts.machine_id,
                "systemUUID": facts.system_uuid,
                "bootID": facts.boot_id,
                "kernelVersion": facts.kernel,
                "osImage": facts.os_image,
                "containerRuntimeVersion": self._runtime_version,
                "kubeletVersion": f"{KUBERNETES_VERSION}+steersman.{VERSION}",
                "kubeProxyVersion": "",
                "operatingSystem": "linux",
                "architecture": facts.architecture,
                "runningInUserNamespace": facts.in_user_namespace,
                **({"swap": {"capacity": facts.swap}} if facts.swap else {}),
            },
            **feature_fields(facts.kernel, has_btrfs=facts.has_btrfs),
            "images": [{"names": [image.repo_digest, image.name], "sizeBytes": image.size_bytes} for image in largest],
            "volumesInUse": list(volumes),
        }
        if messages:
            status[conditionfields.REPORTED_AS] = conditionfields.annotation(messages)
        changed = status != self._last
        self._last = {**status, "conditions": [dict(condition) for condition in conditions]}
        for condition in conditions:
            condition["lastHeartbeatTime"] = now
        return status, changed

    def node(self, status: Document) -> Document:
        """Return the Node document with which the agent registers."""
        status = dict(status)
        fields = status.pop(conditionfields.REPORTED_AS, "")  # a NodeStatus has no such field
        return {
            conditionfields.REPORTED_AS: fields,
            "apiVersion": "v1",
            "kind": "Node",
            "metadata": {
                "name": self._name,
                "labels": {
                    HOSTNAME: self._name,
                    OS_LABEL: "linux",
                    ARCH_LABEL: self._facts.architecture,
                    BETA_OS_LABEL: "linux",
                    BETA_ARCH_LABEL: self._facts.architecture,
                    **self._registration.labels,
                },
            },
            "spec": {"taints": self._registration.taints, "providerID": self._registration.provider_id},
            "status": status,
        }
