"""Creates a lab, or starts the stopped parts of an existing lab, and waits until it can be used.

Everything starts at once. Every step can be repeated, so the same code resumes a lab after `steer lab stop`, a reboot,
a crash or an interrupted start.
"""

from __future__ import annotations

import asyncio
import base64
import os
import shutil
from collections.abc import Coroutine, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

from steersman._children import module_command
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman_cli.machine.invoker import Invoker
from steersman_cli.machine.progress import Progress
from steersman_common.components import switches
from steersman_common.process.cancellation import cancel_all
from steersman_common.volumes import standardclass
from steersman_lab import (
    cgroups,
    cluster,
    contexts,
    gluster,
    hostpaths,
    hosts,
    monitoring,
    network,
    pki,
    ports,
    preflight,
    readiness,
    registry_images,
    restoring,
    restrictions,
    sharedstorage,
)
from steersman_lab.patience import patience
from steersman_lab.topology import LOCALHOST, PROMETHEUS_PORT, LabError, Topology
from steersman_lab.uplink import httpproxy as proxy
from steersman_lab.uplink import nodes, router

Settings = Mapping[str, Any]  # the fields of a Topology that the user has given

# The command-line option for each Topology field that determines the lab's hosts or the contents of their disks.
FIXED_OPTIONS: Final = {
    "control": "--control",
    "nodes": "--nodes",
    "store": "--store",
    "ip_family": "--ip-family",
    "shared_storage": "--shared-storage",
    "prometheus_port": "--monitoring",
}
PROXY_SECRET: Final = "lab-proxy"  # noqa: S105 - the Secret's name
NEEDS_STANDARD_CLASS: Final = "needs-standard-class"  # a file in a new lab's directory, until the class is created
TRUE, FALSE = ("1", "true", "yes", "on"), ("0", "false", "no", "off")


async def up(
    name: str,
    settings: Settings,
    invoker: Invoker,
    progress: Progress,
    *,
    timeout: float | None = None,
    restore: Path | None = None,
) -> Topology:
    """Create or resume the lab, and wait until it is Ready. The default timeout depends on this machine's speed.

    `settings` may also hold `monitoring`, which asks for Prometheus on any free port. After a failure, the started
    hosts keep running so that they can be inspected.

    Raises:
        LabError: a prerequisite is missing, the settings contradict the lab, a process exited, or the wait timed out.
    """
    settings = _with_offline_variable(settings, invoker)
    Topology(name, **{field: value for field, value in settings.items() if field != "monitoring"})  # validation only
    cluster.check_root()
    os.umask(0o022)  # sudo may keep the user's stricter mask, and the user needs to reach the lab's kubeconfig
    with cluster.lab_lock(name, progress):
        resumed = cluster.is_complete(name)
        if resumed and restore:
            raise LabError(
                f"--restore creates a new lab, and {name!r} exists: choose another --name, or delete that lab"
            )
        topology = _reopen(name, settings, progress) if resumed else _create(name, settings, progress, restore)
        watch = readiness.ExitWatch(topology)
        began = SystemClock().now()
        booted = _start_missing(topology, invoker, progress)
        timeout = timeout or patience(120.0)
        try:
            async with asyncio.timeout(timeout), cluster.connect(topology) as client:
                await _unless_exited(_wait_ready(topology, client, progress, resumed=resumed or bool(restore)), watch)
                if resumed:
                    await readiness.pods_reported(client, booted, began)
        except TimeoutError:
            raise LabError(readiness.timeout_message(topology, timeout)) from None
    return topology


def _with_offline_variable(settings: Settings, invoker: Invoker) -> Settings:
    value = invoker.environment.get("STEERSMAN_OFFLINE", "").strip().lower()
    if value and value not in (*TRUE, *FALSE):
        raise LabError(f"STEERSMAN_OFFLINE={value}: use 1 for a lab without internet access, or 0 for one with it")
    return {"offline": value in TRUE, **settings} if value else settings


def _check_machine(topology: Topology, progress: Progress) -> None:
    preflight.check(topology, progress)
    if obstacle := restrictions.obstacle(topology.control_flags):
        progress(f"warning: the members run as root, without the restrictions of installed members: {obstacle}")
    if topology.storage:
        gluster.install(progress)


def _reserved_ports(name: str) -> dict[int, str]:
    return ports.reserved_by(lab for lab in cluster.all_labs() if lab.name != name)


def _create(name: str, settings: Settings, progress: Progress, restore: Path | None) -> Topology:
    fields = {"offline": False, **settings}
    if fields.pop("monitoring", False):
        fields.setdefault("prometheus_port", PROMETHEUS_PORT)
    topology = Topology(name, **fields)
    if restore:
        restoring.check(topology, restore)
    _check_machine(topology, progress)
    if any(topology.directory.glob("hosts/*/state")) or cluster.is_running(topology):
        raise LabError(
            f"the lab {name!r} is damaged: {topology.directory} lacks lab.json or secrets.json. Restore them, or copy "
            f"what you need from there and delete the lab with `steer lab down --name {name}`"
        )
    with cluster.machine_lock():
        reserved = _reserved_ports(name)
        topology = ports.choose(topology, set(ports.FIELDS) - set(settings), reserved)
        ports.check(topology, reserved)
        # Remove the files of a start that was interrupted before any host booted.
        shutil.rmtree(topology.directory, ignore_errors=True)
        topology.directory.mkdir(parents=True, mode=0o711)
        cluster.save(topology)
    hostpaths.save(topology, ())
    if restore:
        restoring.restore_members(topology, restore)
    else:
        (topology.directory / NEEDS_STANDARD_CLASS).touch()
    pki.create(topology, restore / restoring.PKI if restore else None)
    return topology


def _reopen(name: str, settings: Settings, progress: Progress) -> Topology:
    """Load an existing lab, and apply the settings. Only a stopped lab accepts changes."""
    existing = cluster.load(name)
    topology = updated(existing, settings)
    if cluster.is_running(existing):
        if topology != existing:
            changed = [field for field, value in topology.to_dict().items() if value != existing.to_dict()[field]]
            raise LabError(
                f"the lab {name!r} is running with other settings ({', '.join(changed)}): "
                f"stop it with `steer lab stop --name {name}`, then repeat this command"
            )
        if network.cuts(topology):
            progress(f"warning: some links are cut; `steer lab heal --name {name}` restores them")
    else:
        _check_machine(topology, progress)
        with cluster.machine_lock():
            ports.check(topology, _reserved_ports(name))
            cluster.save(topology)
        progress(f"resuming the lab {name} with its data")
    pki.renew_admin(topology)
    return topology


def updated(lab: Topology, settings: Settings) -> Topology:
    """An existing lab with new settings. Raises LabError for settings that would need other hosts."""
    if settings.get("disable", lab.disable) != lab.disable:
        raise LabError(f"--disable: {switches.ONLY_NEW_CLUSTERS}")
    # For a resized lab, accept both its original size and its current size.
    accepted = {
        "control": (lab.control, len(lab.controls)),
        "nodes": (lab.nodes, len(lab.workers)),
        "store": (lab.store,),
        "ip_family": (lab.ip_family,),
        "shared_storage": (lab.shared_storage,),
    }
    conflicts = [field for field, values in accepted.items() if field in settings and settings[field] not in values]
    if settings.get("monitoring") and not lab.monitoring:
        conflicts.append("prometheus_port")
    if conflicts:
        options = " and ".join(FIXED_OPTIONS[field] for field in conflicts)
        raise LabError(
            f"the lab {lab.name!r} exists with {len(lab.controls)} control and {len(lab.workers)} node hosts, and "
            f"{options} cannot change it. Leave out {options} to use it as it is, add hosts with `steer lab add-host`, "
            "or create a second lab with --name"
        )
    changed = replace(lab, **{field: settings[field] for field in settings.keys() - accepted.keys() - {"monitoring"}})
    ranges = preflight.configured_ranges(lab)
    if preflight.configured_ranges(changed) != ranges:
        flags = " ".join(f"--control-flag={flag}={value}" for flag, value in ranges.items())
        raise LabError(
            f"the lab {lab.name!r} keeps the address ranges that it was created with: pass {flags}, "
            "or create a second lab with --name"
        )
    return changed


def _start_missing(topology: Topology, invoker: Invoker, progress: Progress) -> set[str]:
    """Start the parts that are not running; returns the names of the hosts among them."""

    def runs(part: str) -> bool:
        return bool(cgroups.processes(f"{topology.cgroup}/{part}"))

    if not cluster.is_running(topology):
        cluster.release(topology.name)  # clean up after a possible crash
        network.make_switch(topology)
        nodes.save_environment(topology, invoker)
    elif not network.exists(topology.switch):
        raise LabError(
            f"the lab has lost its network: run `steer lab stop --name {topology.name}`, then start it again"
        )
    with cluster.machine_lock():  # another lab may be writing the same files
        contexts.add(topology, cluster.access(topology), invoker, progress)
    if not topology.offline and not runs("uplink"):
        router.configure(topology)
        hosts.supervise(topology, "uplink", router.programs(topology, invoker), router.environment(invoker))
    booted = [host for host in topology.hosts if not runs(host.name)]
    for host in topology.hosts:
        if host in booted:
            cluster.start(topology, host)
        elif hosts.state(topology, host) == "paused":
            hosts.pause(topology, host, paused=False)
    if not runs("balancer"):
        argv = module_command("steersman_lab.balancer", topology.switch, str(topology.routes_file))
        hosts.start(argv, f"{topology.cgroup}/balancer", topology.directory / "balancer.log")
    if not runs("services"):
        hosts.supervise(topology, "services", {"services": module_command("steersman_lab.services", topology.name)})
    if booted:
        count = f"{len(booted)} host{'s' * (len(booted) != 1)}"
        progress(f"{count} booted, the API will listen on {LOCALHOST}:{topology.grpc_port}")
    return {host.name for host in booted}


async def _unless_exited(work: Coroutine[Any, Any, None], watch: readiness.ExitWatch) -> None:
    """Await `work`. Raises LabError as soon as a process of the lab exits."""
    tasks = (asyncio.create_task(work), asyncio.create_task(watch.run()))
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        watch.check()  # if both failed, the exit is the cause
        for task in done:
            task.result()
    finally:
        await cancel_all(*tasks)


async def _wait_ready(topology: Topology, client: AsyncClient, progress: Progress, *, resumed: bool) -> None:
    build_images = asyncio.to_thread(registry_images.by_name if topology.images else dict)
    status, images = await asyncio.gather(readiness.leader(topology, client), build_images)
    members = len(status.members)
    progress(f"{status.leader} is the leader of {members} member{'s' * (members != 1)}, term {status.term}")
    if shared := await hostpaths.list_if_missing(topology, client):
        progress(f"pods keep writing to these paths of this machine, as before the upgrade: {', '.join(shared)}")
    if added := await asyncio.to_thread(registry_images.push_missing, cluster.access(topology), images):
        progress(f"loaded {len(added)} example images into the cluster's registry")
    if topology.monitoring:
        await monitoring.allow(client)
    if resumed:
        await readiness.agents_connected(topology)
    await readiness.nodes_ready([host.name for host in topology.workers], client, progress)
    await create_standard_class(topology.directory, client)
    if not topology.offline:
        while not router.is_up(topology):
            await asyncio.sleep(readiness.POLL_S)
        await _publish_proxy(topology, client, progress)
    if topology.monitoring:
        await monitoring.ready(topology)
        progress(f"Prometheus is listening on {LOCALHOST}:{topology.prometheus_port}")
    if topology.storage:
        await sharedstorage.ready(topology, client)
        progress("shared storage is available as the StorageClass shared")


async def create_standard_class(directory: Path, client: AsyncClient) -> None:
    """Give a new lab the StorageClass `standard`, also if its first start was interrupted. Raises LabError."""
    marker = directory / NEEDS_STANDARD_CLASS
    if not marker.exists():
        return
    try:
        await client.create(standardclass.placeholder())
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise LabError(f"cannot create the StorageClass standard: {error}. Repeat the command") from error
    marker.unlink()


async def _publish_proxy(topology: Topology, client: AsyncClient, progress: Progress) -> None:
    """Offer the proxy variables to pods in a Secret.

    The variables are not injected, because a pod would then send requests for a Service's short name to the proxy.
    """
    variables = proxy.variables(nodes.environment(topology))
    if variables:
        progress(
            "nodes pull images through this machine's HTTP proxy; pods can read its variables from the Secret "
            f"{PROXY_SECRET}"
        )
    elif not (await client.list("secrets", "default", fields=f"metadata.name={PROXY_SECRET}")).items:
        return
    data = {name: base64.b64encode(value.encode()).decode() for name, value in variables.items()}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": PROXY_SECRET}, "data": data}
    for result in await client.apply([secret], namespace="default"):
        if result.error is not None:
            progress(f"warning: the Secret {PROXY_SECRET} was not written: {result.error}")
