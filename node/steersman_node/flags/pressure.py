"""The options of `steer-node run` for eviction, reservations and shutdown. They have the kubelet's names."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any, Final

import click

from steersman_common.text.durations import parse_duration
from steersman_node.settings import pressure as settings
from steersman_node.settings.pressure import PressureSettings, ShutdownPeriods

# The kubelet's defaults, and a threshold for PIDs.
EVICTION_HARD: Final = (
    f"memory.available<100Mi,nodefs.available<{settings.DISK_RESERVE:.0%},nodefs.inodesFree<5%,"
    "imagefs.available<15%,imagefs.inodesFree<5%,pid.available<5%"
)


def _option(
    flag: str, parse: Callable[[str], object], default: str, description: str, envvar: str | None = None
) -> Any:
    def convert(_context: click.Context, _parameter: click.Parameter, text: str) -> object:
        try:
            return parse(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from error

    return click.option(
        flag, default=default, show_default=bool(default), callback=convert, help=description, envvar=envvar
    )


_OPTIONS: Final = (
    _option(
        "--eviction-hard",
        settings.thresholds,
        EVICTION_HARD,
        "Hard eviction thresholds: pods are evicted immediately when one is met. Replaces the whole default "
        'list; "" disables them.',
        "STEERSMAN_EVICTION_HARD",
    ),
    _option(
        "--eviction-soft",
        settings.thresholds,
        "",
        "Soft eviction thresholds, such as memory.available<500Mi: pods are evicted after a grace period.",
    ),
    _option(
        "--eviction-soft-grace-period",
        settings.grace_periods,
        "",
        "How long each soft threshold must be met before pods are evicted, such as memory.available=1m30s.",
    ),
    click.option(
        "--eviction-max-pod-grace-period",
        type=click.IntRange(0),
        default=0,
        help="Maximum termination grace period, in seconds, for pods evicted because of a soft threshold.",
    ),
    _option(
        "--eviction-minimum-reclaim",
        partial(settings.thresholds, separator="="),
        "",
        "Minimum amount to reclaim beyond a threshold, such as nodefs.available=1Gi.",
    ),
    _option(
        "--eviction-pressure-transition-period",
        parse_duration,
        "5m",
        "How long a pressure condition remains set after the pressure has ended.",
        "STEERSMAN_EVICTION_PRESSURE_TRANSITION_PERIOD",
    ),
    _option(
        "--system-reserved",
        settings.reservations,
        "",
        "Resources reserved for the operating system, such as cpu=1,memory=1Gi.",
    ),
    _option(
        "--kube-reserved",
        settings.reservations,
        "memory=256Mi",
        "Resources reserved for the agent and containerd, such as cpu=200m,memory=300Mi.",
    ),
    click.option(
        "--pod-max-pids",
        type=click.IntRange(-1),
        default=16384,
        show_default=True,
        help="Maximum number of processes and threads in one pod. Use -1 for no limit.",
    ),
    _option(
        "--shutdown-grace-period",
        settings.shutdown_period,
        "0s",
        "How long to delay the host's shutdown so that pods can terminate, such as 30s. Needs systemd-logind. "
        "0s disables graceful node shutdown.",
    ),
    _option(
        "--shutdown-grace-period-critical-pods",
        settings.shutdown_period,
        "0s",
        "The part of --shutdown-grace-period that is reserved for critical pods, which are stopped last.",
    ),
    click.option(
        "--containerd-root",
        type=click.Path(path_type=Path),
        default=Path("/var/lib/containerd"),
        show_default=True,
        help="containerd's root directory. Its file system is the imagefs of eviction thresholds.",
    ),
)


def pressure_options(command: Callable[..., None]) -> Callable[..., None]:
    """Add the options to a command."""
    for option in reversed(_OPTIONS):
        command = option(command)
    return command


def pop_settings(options: dict[str, Any]) -> PressureSettings:
    """Remove these options from a command's keyword arguments, and return them as settings."""
    soft, grace_periods = options.pop("eviction_soft"), options.pop("eviction_soft_grace_period")
    if missing := sorted(soft.keys() - grace_periods.keys()):
        raise click.UsageError(
            f"a soft threshold needs a grace period: add --eviction-soft-grace-period {missing[0]}=1m"
        )
    shutdown = ShutdownPeriods(options.pop("shutdown_grace_period"), options.pop("shutdown_grace_period_critical_pods"))
    if shutdown.critical_s > shutdown.total_s:
        raise click.UsageError(
            "--shutdown-grace-period-critical-pods is a part of --shutdown-grace-period, and must not be longer"
        )
    system, kube = options.pop("system_reserved"), options.pop("kube_reserved")
    return PressureSettings(
        hard=options.pop("eviction_hard"),
        soft=soft,
        soft_grace_s=grace_periods,
        minimum_reclaim=options.pop("eviction_minimum_reclaim"),
        max_pod_grace_s=options.pop("eviction_max_pod_grace_period"),
        transition_s=options.pop("eviction_pressure_transition_period"),
        reserved={name: system.get(name, 0) + kube.get(name, 0) for name in system | kube},
        pod_max_pids=options.pop("pod_max_pids"),
        containerd_root=options.pop("containerd_root"),
        shutdown=shutdown,
    )
