"""The retention flags of `backup prune` and `backup schedule set`."""

from __future__ import annotations

import click

from steersman_cli.framework.options import option_group
from steersman_common.backups.retention import KEEP_ALL, NO_COUNT, Retention

_PERIOD_COUNT = click.IntRange(0, KEEP_ALL)

retention_options = option_group(
    click.option("--keep", type=click.IntRange(1), help="Number of newest complete backups to keep per cluster."),
    click.option("--keep-daily", type=_PERIOD_COUNT, metavar="N", help="Keep the last backup of each of N days."),
    click.option("--keep-weekly", type=_PERIOD_COUNT, metavar="N", help="Keep the last backup of each of N weeks."),
    click.option("--keep-monthly", type=_PERIOD_COUNT, metavar="N", help="Keep the last backup of each of N months."),
)


def retention_of(last: int | None, daily: int | None, weekly: int | None, monthly: int | None) -> Retention:
    """Raises UsageError if the flags would keep nothing."""
    retention = Retention(last or 0, daily or 0, weekly or 0, monthly or 0)
    if not any(retention):
        raise click.UsageError(f"say which backups to keep: {NO_COUNT}")
    return retention
