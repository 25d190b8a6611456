"""Sets up and tears down a pod's sandbox: its namespaces, IP address, network, volumes and /etc files.

Both operations are idempotent. Each call makes one attempt. After a failure, the pod's worker reports it and retries.
"""

from __future__ import annotations

import dataclasses
import logging
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.clock import rfc3339
from steersman_common.kubelet.hostnames import kernel_name
from steersman_common.kubelet.obstacles import Step
from steersman_common.kubelet.state import Running, Terminated
from steersman_common.kubelet.volumemounts import mounted
from steersman_common.pods.containeroptions import valid_options_of
from steersman_common.pods.references import claim_names
from steersman_common.pods.sysctls import requested as requested_sysctls
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_node.host import sysctls
from steersman_node.host.isolation import in_thread
from steersman_node.pods import admission, paused, readdressing
from steersman_node.pods.bounds import bounds
from steersman_node.pods.context import PodContext, Stopping
from steersman_node.pods.credentials import missing_pull_secrets
from steersman_node.podspec import etcfiles
from steersman_node.runtime import interface as rt

log = logging.getLogger(__name__)

ASSIGNMENTS_WAIT_S: Final = 15.0  # if the control plane is down, pods with claims start this much later after a reboot
ASSIGNMENTS_POLL_S: Final = 0.25


async def set_up(context: PodContext) -> None:
    """Make one attempt to set up the sandbox. Raises Stopping, or the error of the step that failed."""
    host, pod, local = context.host, context.pod, context.local
    clock, phase = host.clock.monotonic, host.metrics.phase
    hostname = kernel_name(pod, host.cluster.cluster_domain, host.node.hostname)
    if obstacle := admission.obstacle(host, pod, Step.SANDBOX):
        raise rt.RuntimeFailure(rt.CREATE_SANDBOX_ERROR, obstacle.message)
    runtime_handler = _runtime_handler(context)
    own_network = not pod.spec.host_network
    interface_sysctls = [(name, value) for name, value in requested_sysctls(pod) if sysctls.needs_interface(name)]
    if readdressing.is_needed(context):
        await readdressing.leave_old_range(context)
    if own_network and not local.ip:
        local.ip, local.second_ip = host.addresses.allocate(pod.uid)
        # Record the address before using it, so that a crash cannot leak it.
        await host.checkpoint.save(context.document, local)
    else:
        await host.checkpoint.flush()
    if host.tokens is not None:
        await context.unless_stopping(host.tokens.obtain(pod))
    async with host.set_ups, host.starts:
        if context.stopping:
            raise Stopping
        started_at = clock()
        if context.sandbox is None and not local.sandbox_ready:
            context.start_count.began()
        context.sandbox = await host.runtime.create_sandbox(
            rt.SandboxSpec(
                pod_uid=pod.uid,
                hostname=hostname,
                host_network=pod.spec.host_network,
                host_ipc=pod.spec.host_ipc,
                host_pid=pod.spec.host_pid,
                share_pid=pod.spec.share_process_namespace,
                user_namespace=not pod.spec.host_users,
                runtime=runtime_handler,
                sysctls=tuple(sysctl for sysctl in requested_sysctls(pod) if sysctl not in interface_sysctls),
                resources=bounds(pod, local),
            )
        )
        local.netns = context.sandbox.netns
        if context.sandbox.is_new and local.sandbox_ready and pod.spec.init_containers:
            local.sandbox_replaced = True
            context.changed()
        sandbox_ready_at = clock()
        phase.labels("sandbox").observe(sandbox_ready_at - started_at)
        if own_network and not valid_options_of(pod).no_network:
            ports = [
                port for container in (*pod.spec.init_containers, *pod.spec.containers) for port in container.ports
            ]
            await host.network.attach(pod.uid, context.sandbox.netns, local.ip, ports, local.second_ip)
            if interface_sysctls:
                await in_thread(sysctls.write_in, context.sandbox.netns, interface_sysctls)
            phase.labels("network").observe(clock() - sandbox_ready_at)
    had_claims = local.sandbox_ready and bool(claim_names(pod))
    is_running = had_claims and await _is_running(context)
    if had_claims and not is_running:
        await _await_assignments(context)
    attached_at = clock()
    await set_up_volumes(context, resumed=local.sandbox_ready, is_running=is_running)
    dns_warnings = await host.in_thread(_write_etc_files, context)
    if not local.sandbox_ready:
        for dns_warning in dns_warnings:
            host.events.pod(pod, "DNSConfigForming", dns_warning, warning=True)
    phase.labels("volumes").observe(clock() - attached_at)
    if not local.sandbox_ready and (warning := missing_pull_secrets(pod, host.assignments.secrets)):
        host.events.pod(pod, "FailedToRetrieveImagePullSecret", warning, warning=True)
    local.sandbox_ready = True
    if local.readdressed:
        await readdressing.restart_containers(context)


async def _is_running(context: PodContext) -> bool:
    """Whether a container of the pod runs. After a reboot, its checkpoint may still say so. Raises RuntimeFailure."""
    ids = {state.container_id for state in context.local.every()}
    return any(container.running and container.id in ids for container in await context.host.runtime.containers())


async def wait_for_lease(context: PodContext) -> None:
    """Hold back an adopted pod that is fenced by lease and does not run, as after a reboot. Raises Stopping.

    Its replacement may run elsewhere by now. So it waits without a time limit for a session, which brings a new lease,
    and for that session's assignments, which stop the pod if it no longer belongs here.
    """
    host = context.host
    if await _is_running(context):
        return
    if not host.assignments.synced:
        log.info("pod %s is fenced by lease, and starts only once the control plane confirms it", context.pod.key)
    while not host.assignments.synced:
        await context.unless_stopping(host.sleep(ASSIGNMENTS_POLL_S))
    if context.stopping:
        raise Stopping


async def _await_assignments(context: PodContext) -> None:
    """After a reboot, give the control plane a moment to say whether a pod still belongs here. Raises Stopping.

    The pod may have been replaced while the host was off, and must then not write to its volumes again.
    """
    host = context.host
    for _ in range(int(ASSIGNMENTS_WAIT_S / ASSIGNMENTS_POLL_S)):
        if host.assignments.synced:
            break
        await context.unless_stopping(host.sleep(ASSIGNMENTS_POLL_S))
    if context.stopping:
        raise Stopping


async def set_up_volumes(context: PodContext, *, resumed: bool = False, is_running: bool = False) -> None:
    """Set up the volumes that containers mount. Like the kubelet, ignore unused volumes. Raises VolumeError."""
    host, pod = context.host, context.pod
    surroundings = dataclasses.replace(
        host.surroundings(context.local.ip, pod.uid), resumed=resumed, is_running=is_running
    )
    await context.unless_stopping(host.in_thread(host.volumes.set_up, pod, surroundings, mounted(pod)))


def _runtime_handler(context: PodContext) -> str:
    """Return the handler of the pod's RuntimeClass, or "" for the default runtime."""
    name = context.pod.spec.runtime_class_name
    return str(context.host.assignments.objects["RuntimeClass"][name].handler) if name else ""


def _write_etc_files(context: PodContext) -> list[str]:
    """Write the files that containers mount as /etc/hostname, /etc/hosts and /etc/resolv.conf. Return DNS warnings."""
    pod, cluster = context.pod, context.host.cluster
    directory = context.directory()
    resolver = etcfiles.resolv_conf(pod, cluster.dns_ip, cluster.cluster_domain, context.host.node.resolv_conf.read())
    contents = {"resolv.conf": resolver.text}
    if pod.spec.host_network:
        contents["hosts"] = etcfiles.host_network_hosts(pod, Path("/etc/hosts").read_text("utf-8", "replace"))
    else:
        contents["hosts"] = etcfiles.hosts(pod, context.local.ip, cluster.cluster_domain, context.local.second_ip)
    contents["hosts"] += etcfiles.extra_hosts(pod, context.host.node.ip)
    contents["hostname"] = kernel_name(pod, cluster.cluster_domain, context.host.node.hostname) + "\n"
    for name, text in contents.items():
        path = directory / name
        if not path.exists() or context.local.readdressed:
            write_atomically(path, text)
    return list(resolver.warnings)


async def tear_down(context: PodContext) -> None:
    """Remove the pod's containers, network, namespaces and volumes, and release its address and resources."""
    host, uid = context.host, context.pod.uid
    await host.checkpoint.flush()
    paused.kill_if_frozen(host, uid)
    await _remove_containers(context)
    if context.local.netns or context.local.ip:
        await host.network.detach(uid)
    await host.runtime.remove_sandbox(uid)
    if context.local.fulfilled is not None:
        await host.runtime.remove_layers(uid)
    await host.in_thread(host.volumes.tear_down, uid)
    if host.tokens is not None:
        host.tokens.forget(uid)
    context.sandbox = None
    context.local.sandbox_ready = False
    context.local.netns = ""
    host.addresses.release(uid)
    host.allocations.release(uid)


async def _remove_containers(context: PodContext) -> None:
    """Remove the containers that the workers have left behind, and record them as ended."""
    host, uid = context.host, context.pod.uid
    leftovers = [container for container in await host.runtime.containers() if container.key.pod_uid == uid]
    for container in leftovers:
        await host.runtime.remove(container.id)
        host.exits.forget(container.id)
    now, message = rfc3339(host.clock.now()), "The container was removed with its pod"
    for state in context.local.every():
        state.ready, state.started = state.ready and state.succeeded, False
        if isinstance(state.state, Running):
            state.state = Terminated(
                137, CONTAINER_STATUS_UNKNOWN, now, state.state.started_at, message, container_id=state.container_id
            )
            state.stop, state.is_post_start_pending = None, False
            context.changed(urgent=True)  # the pod's phase must not wait for its volumes
