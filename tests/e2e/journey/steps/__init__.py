"""The steps of a journey. A step is a function with the decorator `step`, in one of these modules.

It gets an `Owner`, and leaves the cluster as it found it. It tells the judge what it does with `owner.disrupting`, states
a loss in `owner.record.losses`, and checks a promise with `owner.expect`. The judge watches requests, rows and messages
by itself. A step names what no other step may change meanwhile: an application, HOSTS or CORDONS.
"""

from tests.e2e.journey.steps import data, faults, maintenance, problems, releases, traffic

__all__ = ["data", "faults", "maintenance", "problems", "releases", "traffic"]
