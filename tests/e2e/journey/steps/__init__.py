"""The steps of a journey. A step is a function with the decorator `step`, in one of these modules.

It gets an `Owner`, and leaves the cluster as it found it. It tells the judge what it does with `owner.disrupting`, states
a loss in `owner.record.losses`, and checks a promise with `owner.expect`. The judge watches requests, rows and messages
by itself. A step names what no other step may change meanwhile: an application, or a constant of `plan`.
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
]
