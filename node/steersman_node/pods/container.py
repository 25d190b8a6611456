"""The lifecycle of one container of a pod, across its restarts.

    ┌─► wait for the back-off ─► image ─► configuration ─► start ─► postStart ─► probes … exit ─┐
    └──────────────────────────── restart, if the policy says so ◄──────────────────────────────┘

Each run of the container is an *instance*. `ContainerWorker.run` repeats this loop until the container will not be
restarted, or the pod is stopping and the last instance has exited.

Every step can be repeated after an agent crash. An instance is identified by its attempt number, which is saved before
the instance starts. A repeated start returns the existing container. An exit is recorded before the instance is removed
from the runtime, so no exit is lost.

A failed liveness probe, a failed hook or a stopping pod only asks the runtime to stop the container. The loop continues
when the runtime reports the exit.

`images` gets the images, `launch` starts an instance, and `instance` supervises it while it runs. `requests` may hold the
loop before the back-off.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from functools import partial

from steersman.clock import parse_time, rfc3339
from steersman.types.core import Container
from steersman_common.annotations import EVENT_CAUSE
from steersman_common.kubelet import backoff
from steersman_common.kubelet.events import Annotations
from steersman_common.kubelet.phase import is_sidecar
from steersman_common.kubelet.resolution import options_for
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.state import ContainerLocal, Running, Terminated, Waiting
from steersman_common.pods import oomkills
from steersman_common.pods.containeroptions import IMAGE_INSPECTED, STOPPED, valid_options_of
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN
from steersman_node.devices.selection import asks_for_devices
from steersman_node.pods import envfiles, firstclient, launch, paused, podlogs, requests, sharing, termination
from steersman_node.pods.context import PodContext, Stopping
from steersman_node.pods.images import ContainerImages
from steersman_node.pods.instance import RunningInstance
from steersman_node.pods.spec import key_of
from steersman_node.runtime import interface as rt
from steersman_node.volumes.interface import VolumeError

log = logging.getLogger(__name__)

RESTARTING_ALL = "RestartingAllContainers"
EPOCH = "1970-01-01T00:00:00Z"  # the start time that the kubelet reports for an instance that never started
EXITED_PAUSE_S = 3600.0  # how often a container that stays terminated is checked; stopping its pod ends the wait
HOLD_CHECK_S = 1.0  # how often a container checks whether its volume is still held
PULL_ERROR_SHOWN_S = 2.0  # how long ErrImagePull is shown before it becomes ImagePullBackOff


class ContainerWorker:
    """Runs one container.

    `name` and `local` are fixed. `spec` follows the pod's document, in which the image can change.
    """

    def __init__(
        self,
        pod: PodContext,
        spec: Container,
        local: ContainerLocal,
        *,
        init: bool,
        ephemeral: bool = False,
        restart_all: Callable[[], None] | None = None,
    ) -> None:
        self._ephemeral = ephemeral
        self.pod = pod
        self.spec = spec
        self.local = local
        self.init = init
        self._restart_all = restart_all
        self._host = pod.host
        self._images = ContainerImages(self)
        self._instance: RunningInstance | None = None  # the latest instance that ran
        self._failures = 0  # consecutive failures to start the next instance

    @property
    def has_started(self) -> bool:
        """Whether an instance has passed its postStart hook and startup probe."""
        return self._instance is not None and self._instance.has_started

    # --- the loop ---

    def _restarts(self, exit_code: int) -> bool:
        """Whether the container is restarted after this exit code."""
        if self._ephemeral or (self.init and exit_code == 0 and not is_sidecar(self.spec)):
            return False
        return backoff.restarts(self.spec, self.pod.pod.spec.restart_policy, exit_code)

    async def run(self) -> None:
        """Run the container until it needs no more restarts or the pod stops. Failures affect only this container."""
        failures = 0
        try:
            while not self.local.done and (self._ephemeral or self.pod.stopping or not self.pod.local.restarting):
                try:
                    await self._run_instance()
                    failures = 0
                except (Stopping, asyncio.CancelledError):
                    raise
                except Exception as error:  # if an instance is running, the next iteration adopts it
                    log.exception(
                        "unexpected error while managing container %s of pod %s", self.spec.name, self.pod.pod.key
                    )
                    self.event("Failed", f"Error: {error}", warning=True)
                    self.pod.turns.tried(self.spec.name)
                    failures += 1
                    await self._host.sleep(backoff.setup_delay(failures))
        except Stopping:
            if isinstance(self.local.state, Waiting) and self.local.last is not None:
                self.local.state = self.local.last  # it was waiting to restart, so report its last exit
        finally:
            self.pod.turns.tried(self.spec.name)

    async def _run_instance(self) -> None:
        """Run one instance from start to exit."""
        container = await self._adopt_or_start()
        if container is None:
            return  # the start was called off, or its failure was recorded as an exit
        self.pod.spawn(self._link_log(container))
        ended = await self._supervise(container)
        if not self._ephemeral:
            await sharing.disconnect(self.pod)
        await self._retire(container, ended)
        if self.pod.stopping:
            raise Stopping

    async def _link_log(self, container: rt.Container) -> None:
        await self._host.in_thread(podlogs.link, self._host.node.logs_root, container)

    async def _adopt_or_start(self) -> rt.Container | None:
        """Adopt the previous agent's instance, or start a new one. Return None if the start failed."""
        while True:
            try:
                adopted = await self._adopt()
                if adopted is not None:
                    return adopted
                if self.pod.stopping:
                    raise Stopping
                if self._consumed and not self._ephemeral:
                    await sharing.abandon_namespaces(self.pod)
                while self._stays_exited() or self._is_held():
                    self.pod.turns.tried(self.spec.name)
                    await self.pod.pause(EXITED_PAUSE_S)
                if isinstance(self.local.state, Terminated) and self.local.state.reason == STOPPED:
                    requests.begin_again(self.pod.pod, self.local)  # after a shutdown of the host
                delay = self._remaining_backoff()
                if delay > 0:
                    await self._back_off(delay)
                return await self._start()
            except rt.RuntimeFailure as error:
                if error.reason == rt.RUN_CONTAINER_ERROR:
                    self._failed_to_start(error)
                    return None
                await self._wait_to_retry(error.reason, error.message, error.cause.name)
            except (ConfigError, VolumeError) as error:
                await self._wait_to_retry(rt.CREATE_CONTAINER_CONFIG_ERROR, str(error))
            except (Stopping, asyncio.CancelledError):
                raise
            except Exception as error:
                if not isinstance(error, OSError):
                    log.exception("container %s of pod %s could not be started", self.spec.name, self.pod.pod.key)
                await self._wait_to_retry(rt.CREATE_CONTAINER_ERROR, str(error) or type(error).__name__)

    @property
    def _consumed(self) -> bool:
        """Whether the instance `local.attempt` has ended, so the next instance needs a new attempt number."""
        return self.local.container_id.startswith(self._key().stem) and not isinstance(self.local.state, Running)

    async def _adopt(self) -> rt.Container | None:
        """Return the instance that already exists in the runtime, if any. Record an exit for a lost instance."""
        key = self._key()
        instances = [
            container
            for container in await self._host.runtime.containers()
            if container.key.pod_uid == key.pod_uid and container.key.container == key.container
        ]
        for container in instances:
            newer = container.key.attempt - key.attempt  # a full disk may have prevented checkpointing the attempt
            if newer > 0 or (newer == 0 and not self._consumed):
                self.local.attempt += newer
                self.local.restart_count += newer
                return container
            await self._remove(container)
        if isinstance(self.local.state, Running):
            now = rfc3339(self._host.clock.now())
            lost = rt.Exit(
                137,
                CONTAINER_STATUS_UNKNOWN,
                self._host.clock.now(),
                "The container could not be located when the pod was checked: the runtime or the host lost it",
            )
            await self._ended(self.local.container_id, lost, self.local.state.started_at or now, 0.0)
            if self.local.done:
                raise Stopping
        return None

    # --- bringing an instance up ---

    def _stays_exited(self) -> bool:
        """Whether Docker's restart policy, from the pod's container options, leaves the container terminated."""
        local, ended = self.local, self.local.state
        if self.init or not isinstance(ended, Terminated) or local.crashes == 0:
            return False
        return not valid_options_of(self.pod.pod).restarts(ended.exit_code, ended.reason, local.restart_count)

    def _is_held(self) -> bool:
        return requests.is_held(self.pod, self.spec.name)

    def _remaining_backoff(self) -> float:
        ended = self.local.state if isinstance(self.local.state, Terminated) else self.local.last
        if ended is None or self.local.crashes == 0:
            return 0.0
        since = self._host.clock.now().timestamp() - parse_time(ended.finished_at).timestamp()
        return max(0.0, backoff.restart_delay(self.local.crashes) - max(0.0, since))

    async def _back_off(self, delay: float) -> None:
        pod = self.pod.pod
        waiting = backoff.crash_loop(pod, self.spec.name, self.local.crashes)
        self._set_waiting(waiting.reason, waiting.message, urgent=True)
        self.event("BackOff", backoff.crash_loop_event(pod, self.spec.name), warning=True)
        ends_at = self._host.clock.monotonic() + delay
        while self.local.crashes and (left := ends_at - self._host.clock.monotonic()) > 0:
            await self.pod.pause(left)

    async def _wait_to_retry(self, reason: str, message: str, cause: str = "") -> None:
        """Show why no instance can be started, and wait before the next try."""
        self._failures += 1
        self._count_failed_start()
        if reason in (rt.ERR_IMAGE_PULL, rt.INVALID_IMAGE_NAME, rt.ERR_IMAGE_NEVER_PULL):
            image, spec_image = self._images.requested, self.spec.image
            if reason == rt.ERR_IMAGE_PULL:
                self.event(
                    "Failed",
                    f'Failed to pull image "{image}": {message}',
                    warning=True,
                    annotations={EVENT_CAUSE: cause},
                )
            else:
                event_reasons = {rt.INVALID_IMAGE_NAME: "InspectFailed"}  # as Kubernetes names its events
                self.event(event_reasons.get(reason, reason), message, warning=True)
            self.event("Failed", f"Error: {reason}", warning=True)
            self._set_waiting(reason, message, urgent=True)
            delay = backoff.retry_delay(self._failures)
            await self.pod.pause(min(delay, PULL_ERROR_SHOWN_S))
            if self.spec.image != spec_image:
                return
            if reason == rt.ERR_IMAGE_PULL:
                self.event("BackOff", f'Back-off pulling image "{image}"')
                self.event("Failed", "Error: ImagePullBackOff", warning=True)
                self._set_waiting("ImagePullBackOff", f'Back-off pulling image "{image}": {reason}: {message}')
            await self.pod.pause(delay - min(delay, PULL_ERROR_SHOWN_S))
        else:
            self.event("Failed", f"Error: {message}", warning=True)
            self._set_waiting(reason, message, urgent=True)
            await self.pod.pause(backoff.setup_delay(self._failures))

    async def _start(self) -> rt.Container | None:
        """Start the instance `local.attempt`. Return None if it is held, or the pod only asks about the image."""
        spec = self.spec
        if self._is_held():
            return None
        image = await self._images.of_container()
        if options_for(self.pod.pod, spec).inspect_image:
            self._report_volumes(image)
            return None
        await self._images.prepare_volumes()
        if self._host.devices is not None and asks_for_devices(self.pod.pod):
            await self.pod.unless_stopping(self._host.devices.prepare(self.pod, spec))
        await launch.wait_for_turn(self.pod, spec.name)
        await self._wait_for_held_volumes()
        if self.spec.image != spec.image:
            return await self._start()
        file_values = await envfiles.values(self)
        if self.local.container_id and not self._ephemeral:
            await sharing.restore_namespaces(self.pod)
        joined = await sharing.wait_for_owners(self.pod, partial(self._set_waiting, "ContainerCreating"))
        async with firstclient.before_start(self, partial(self._set_waiting, urgent=True)) as client:
            if self._is_held():
                return None
            with self.pod.turns.start_of(spec.name):
                return await launch.start_instance(
                    self, spec, image, file_values, joined, client, is_restart=self._consumed
                )

    async def _wait_for_held_volumes(self) -> None:
        while held := paused.held_volumes_of(self._host, self.pod.pod, self.spec.name):
            waiting = self._host.held_volumes[held[0]]
            if self.local.state != waiting:
                self._set_waiting(waiting.reason, waiting.message, urgent=True)
            await self.pod.pause(HOLD_CHECK_S)

    def _report_volumes(self, image: rt.Image) -> None:
        """Record an exit whose message lists the image's VOLUME directories."""
        now = rfc3339(self._host.clock.now())
        self.local.container_id = self._key().stem
        report = Terminated(
            0, IMAGE_INSPECTED, now, now, json.dumps(image.volumes), container_id=self.local.container_id
        )
        self._record_exit(report, 0.0)

    def _key(self) -> rt.ContainerKey:
        return key_of(self.pod.pod, self.spec.name, self.local.attempt)

    # --- while it runs ---

    async def _supervise(self, container: rt.Container) -> rt.Exit:
        """Manage a running instance until it exits."""
        local, spec = self.local, self.spec
        adopted = local.container_id == container.id and isinstance(local.state, Running)
        local.container_id = container.id
        local.image, local.image_id = container.image, container.image_id
        local.user, local.stop_signal = container.user, container.stop_signal
        local.state = Running(rfc3339(container.started_at))
        local.is_restart_pending = False
        self._failures = 0
        if not adopted:
            local.ready = False
            local.is_post_start_pending = spec.lifecycle is not None and spec.lifecycle.post_start is not None
            local.started = spec.startup_probe is None and not local.is_post_start_pending
            local.stop = None
        self.pod.turns.tried(spec.name)
        self._instance = RunningInstance(self, container)
        if adopted and local.renewing and local.stop is None:  # agents up to version 0.6.0 did not record the stop
            self._instance.stop(None, f"Container {spec.name} will be restarted")
        return await self._instance.supervise()

    def renew(self, reason: str) -> None:
        """Restart the running instance regardless of the restart policy. Repeated calls for one instance do nothing."""
        if self._instance is not None and self._instance.is_running and not self.local.renewing:
            self.local.renewing = True
            self._instance.stop(None, reason)

    def stop(self, grace: float | None) -> bool:
        """Stop the running instance, and leave the rest to `requests`. Return False if none is supervised."""
        if self._instance is None or not self._instance.is_running:
            return False
        self.local.renewing = True
        self._instance.stop(grace, f"Stopping container {self.spec.name}")
        return True

    def replace(self, spec: Container) -> bool:
        """Update the spec. Return True if the running instance must be replaced because its image changed."""
        image_changed = spec.image != self.spec.image
        self.spec = spec
        return image_changed and isinstance(self.local.state, Running)

    # --- the end of an instance ---

    async def record_exit(self) -> None:
        """Record the exit of an instance that ended or was lost while `run` was not running."""
        with suppress(Stopping):
            container = await self._adopt()
            if container is not None and container.exit is not None:
                await self._retire(container, container.exit)

    async def reset(self) -> None:
        """Kill the instance without a grace period, for a restart of all containers. `run` must not be running."""
        local, container = self.local, await self._adopt()
        if container is not None:
            self.event("Killing", f"Stopping container {self.spec.name} to restart all containers")
            ended = container.exit or replace(await self._host.runtime.stop(container.id, 0.0), reason=RESTARTING_ALL)
            await self._retire(container, ended)
        local.ready = False
        if isinstance(local.state, Terminated):
            self._set_waiting(RESTARTING_ALL, "The container is removed because RestartAllContainers in place")

    async def _retire(self, container: rt.Container, ended: rt.Exit) -> None:
        """Record an instance's exit, and then remove the instance from the runtime."""
        ran_s = max(0.0, (ended.finished_at - container.started_at).total_seconds())
        await self._ended(container.id, ended, rfc3339(container.started_at), ran_s)
        await self._remove(container)

    async def _remove(self, container: rt.Container) -> None:
        await self._host.checkpoint.flush()  # until then, only the runtime knows how the instance ended
        await self._host.exits.remove(container.id)

    async def _ended(self, container_id: str, ended: rt.Exit, started_at: str, ran_s: float) -> None:
        """Record how an instance ended, and whether another will follow."""
        message = await self._host.in_thread(termination.message, self._host, self.spec, self._key(), ended)
        self.local.container_id = container_id
        if oomkills.was_by_node(ended.message):
            self.event(oomkills.NODE_EVENT, ended.message, warning=True)
        terminated = Terminated(
            exit_code=ended.code,
            reason=ended.reason,
            finished_at=rfc3339(ended.finished_at),
            started_at=started_at,
            message=message,
            signal=0,
            container_id=container_id,
        )
        self._record_exit(terminated, ran_s)

    def _failed_to_start(self, error: rt.RuntimeFailure) -> None:
        """Record a failed start as an exit with the reason StartError, as the kubelet does."""
        self._count_failed_start()
        self.pod.turns.tried(self.spec.name)
        self.event("Failed", f"Error: {error.message}", warning=True)
        now = rfc3339(self._host.clock.now())
        self.local.container_id = self._key().stem
        self._record_exit(
            Terminated(
                128,
                "StartError",
                finished_at=now,
                started_at=EPOCH,
                message=error.message[: termination.MAX_MESSAGE],
                container_id=self.local.container_id,
            ),
            0.0,
        )

    def _record_exit(self, terminated: Terminated, ran_s: float) -> None:
        local = self.local
        local.state, local.stop, local.paused = terminated, None, None
        local.is_restart_pending = local.is_post_start_pending = False
        renewing, local.renewing = local.renewing and not self.pod.stopping, False
        if requests.is_stopped(self.pod, self.spec.name) and not self.pod.stopping:
            renewing, terminated.reason = True, STOPPED
        # The agent stopped the instance in order to replace it, so the exit is not a crash and matches no rule.
        replaced = renewing or (self.pod.local.restarting and not self._ephemeral)
        terminated.was_stopped = replaced or self.pod.stopping
        restarts_all = backoff.rule_action(self.spec, terminated.exit_code) == "RestartAllContainers"
        if restarts_all and self._restart_all is not None and not (replaced or self.pod.stopping):
            self._restart_all()
        else:
            local.done = not replaced and not self._restarts(terminated.exit_code)
        # An init container is ready when it succeeded.
        local.ready = self.init and local.done and terminated.exit_code == 0
        local.started = False
        if terminated.reason == CONTAINER_STATUS_UNKNOWN:
            local.crashes = 0  # lost with its host, which is no crash; the kubelet's back-off ends with a reboot too
        # A container that is done has no back-off when a restart of all containers runs it again.
        local.crashes = 0 if replaced or local.done else backoff.crashes_after(local.crashes, ran_s)
        kind = "ephemeral_container" if self._ephemeral else "init_container" if self.init else "container"
        self._host.metrics.terminations.labels(kind, terminated.exit_code, terminated.reason).inc()
        self.pod.spawn(termination.forget_old_logs(self._host, self._key(), keeps_runs=local.layer_image is not None))
        self.pod.changed(urgent=True)

    # --- helpers ---

    def _count_failed_start(self) -> None:
        if not self.local.container_id and not self._ephemeral:
            self.pod.start_count.failed()

    def _set_waiting(self, reason: str, message: str = "", *, urgent: bool = False) -> None:
        local = self.local
        if requests.is_stopped(self.pod, self.spec.name):
            return
        if isinstance(local.state, Terminated):
            local.last = local.state
        local.state = Waiting(reason, message)
        self.pod.turns.tried(self.spec.name)
        self.pod.changed(urgent=urgent)

    def event(self, reason: str, message: str, *, warning: bool = False, annotations: Annotations = None) -> None:
        """Record an event about this container."""
        self._host.events.pod(
            self.pod.pod,
            reason,
            message,
            warning=warning,
            container=self.spec.name,
            init=self.init,
            annotations=annotations,
        )
