"""Runs the steps of `intake` for an `up`. Both raise StartError and ApiError."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from steersman.types.meta import ObjectMeta
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.intake.intake import Intake, IntakeError
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common import scaledtozero


async def check(intake: Intake, conversion: Conversion, names: Sequence[str], existing: Mapping[str, Service]) -> None:
    """Refuse data that the services in `names` cannot use."""
    started = {name for name, service in existing.items() if not service.is_stopped or _is_restarting(service)}
    wanted = [name for name in names if conversion.services[name][-1]["spec"].get("replicas") != 0]
    starting = [name for name in wanted if name not in started]
    # A job that has finished, or waits for its schedule, does not show that Docker has stayed away from its claims.
    running = [name for name in started if existing[name].kind not in ("jobs", "cronjobs")]
    try:
        await intake.check(starting=starting, running=running, new=conversion.services.keys() - existing.keys())
    except IntakeError as error:
        raise StartError(str(error)) from None


async def bring(intake: Intake) -> None:
    try:
        await intake.bring()
    except IntakeError as error:
        raise StartError(str(error)) from None


def _is_restarting(service: Service) -> bool:
    """A refusal would leave such a service stopped."""
    return scaledtozero.is_restarting(ObjectMeta.from_dict(service.workload["metadata"]))
