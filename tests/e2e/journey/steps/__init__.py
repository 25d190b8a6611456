"""The steps of a journey. A step is a function with the decorator `step`, in one of these modules.

It gets an `Owner`, and leaves the cluster as it found it. It tells the judge what it does with `owner.disrupting`, states
a loss in `owner.record.losses`, and checks a promise with `owner.expect`. The judge watches requests, rows and messages
by itself. A step names what no other step may change meanwhile: an application, or a constant of `plan`.

Take a step's time limits from the manual. `../excuses.py` has the only reasons for which a request may fail, and
`../verdict.py` the known faults.
"""

from tests.e2e.journey.steps import (
    backups,
    compose,
    data,
    disks,
    failbacks,
    faults,
    maintenance,
    placement,
    problems,
    releases,
    traffic,
    writers,
)

__all__ = [
    "backups",
    "compose",
    "data",
    "disks",
    "failbacks",
    "faults",
    "maintenance",
    "placement",
    "problems",
    "releases",
    "traffic",
    "writers",
]
