"""The data of the dashboard's graphs: the usage of a workload's containers, combined over all its pods.

The dashboard reads it as the PodMetrics named `uid:UID`, which is not a valid name for a pod. It is thereby authorized
and forwarded to the leader like other metrics. The format is private to the dashboard.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from typing import Any, Final

from steersman_control.autoscale.usage_history import Record

NAME_PREFIX: Final = "uid:"
PODS_PER_SLICE: Final = 20  # pods processed before yielding to the event loop: a few milliseconds
MAX_POD_NAMES: Final = 200


async def combine(records: Sequence[Record]) -> dict[str, Any]:
    """Return the newest pods' names, and for each container a row per step.

    A row has the Unix time, the highest and the average nanocores, and the highest and the average bytes.
    """
    containers: dict[str, dict[int, tuple[int, ...]]] = defaultdict(dict)
    for index, record in enumerate(records, 1):
        for name, series in record.series.items():
            steps = containers[name]
            for at, cpu, memory in series:
                pods, top_cpu, all_cpu, top_memory, all_memory = steps.get(at, (0, 0, 0, 0, 0))
                steps[at] = pods + 1, max(top_cpu, cpu), all_cpu + cpu, max(top_memory, memory), all_memory + memory
        if index % PODS_PER_SLICE == 0:
            await asyncio.sleep(0)
    return {
        "pods": [record.name for record in records[-MAX_POD_NAMES:]],
        "series": {
            name: [
                (at, top_cpu, all_cpu // pods, top_memory, all_memory // pods)
                for at, (pods, top_cpu, all_cpu, top_memory, all_memory) in sorted(steps.items())
            ]
            for name, steps in containers.items()
        },
    }
