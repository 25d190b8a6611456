"""Docker's health checks, for pods that ask for them with the annotation `steersman.io/container-options`. Pure.

A container is Starting until its check passes once, or fails `retries` times in a row after the start period. It is
ready only while it is Healthy. As with Docker, an unhealthy container is not restarted.
"""

from __future__ import annotations

from typing import Final

from steersman.types.core import Container
from steersman_common.pods.containeroptions import ContainerOptions, Health, Healthcheck

DEFAULTS: Final = Healthcheck(interval=30, timeout=30, start_interval=5, retries=3)  # Docker's defaults
MIN_INTERVAL_S: Final = 1.0  # as for probes: each check starts a process


def resolve(options: ContainerOptions, container: Container, of_image: Healthcheck) -> Healthcheck | None:
    """A container's health check, if it has one. The command of its readiness probe replaces the image's command."""
    probe = container.readiness_probe
    if options.healthcheck is None or (probe is not None and probe.exec is None):
        return None
    of_probe = Healthcheck(probe.exec.command if probe is not None and probe.exec is not None else ())
    check = options.healthcheck.over(of_probe).over(of_image).over(DEFAULTS)
    return check if check.command else None


class HealthTracker:
    """Turns the results of a container's checks into its health.

    A Starting container is checked more often than Docker would, so that services that wait for it start sooner. The
    extra failures do not count, so it becomes Unhealthy no earlier than with Docker.
    """

    def __init__(self, check: Healthcheck, health: Health) -> None:
        self.health: Health = health or "Starting"
        self._check = check
        self._failures = 0
        self._counted_at = 0.0

    @property
    def pause(self) -> float:
        """Seconds until the next check."""
        check = self._check
        starting = self.health == "Starting"
        return max(MIN_INTERVAL_S, min(check.interval, check.start_interval) if starting else check.interval)

    def count(self, *, ok: bool, age: float) -> None:
        """Count the result of a check that ended `age` seconds after the container started."""
        if ok:
            self.health, self._failures = "Healthy", 0
            return
        due = max(self._check.start_period, self._counted_at + self._check.interval)
        if self.health == "Starting" and age < due:
            return
        self._failures, self._counted_at = self._failures + 1, age
        if self._failures >= self._check.retries:
            self.health = "Unhealthy"
