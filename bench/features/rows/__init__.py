"""The table of rows, in the order in which they run."""

from typing import Final

from bench.features.rows import compose, data, insight, labs, objects, sdk

ROWS: Final = (
    data.BACKUP,  # first, because a backup includes the images and volumes that other rows leave
    data.MOVE,
    data.COPY,
    data.LOGS,
    data.IMAGE,
    compose.COMPOSE,
    insight.PODS,
    insight.WHY,
    insight.OPERATIONS,
    insight.MONITORING,
    objects.APPLY,
    objects.SLOW_LINK,
    objects.CHANGES,
    objects.PACKAGE,
    sdk.SDK,
    labs.LAB,
)
