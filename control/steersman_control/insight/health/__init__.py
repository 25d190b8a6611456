"""Judges the health of an object from objects alone. Pure.

`health_of` is the only judge. `steer why`, the dashboard and the metric behind the alerts show its result.
`steer why` also reads logs, sockets and the history, which can make that result worse, but never better.

A rule never reads a name, a path or a port number for what it may mean. If the owner's intent matters, the result is
`unknown` or worse, until an annotation states that intent.

    result                     the states and their reasons
    cluster                    the objects and the time that a rule may read
    snapshot                   all objects at one moment, for judging them together
    cache                      reuses results until an object changes, for the metric and the problem records
    judge                      chooses the rule for a kind
    relations                  finds the objects that belong together
    pods, workloads, services  and the other modules: the rules of the built-in kinds
    conventions/               the rule for every other kind
"""

from steersman_control.insight.health.cluster import Cluster, Objects
from steersman_control.insight.health.judge import health_of, judged_kinds, survey
from steersman_control.insight.health.result import Health, Reason, State

__all__ = ["Cluster", "Health", "Objects", "Reason", "State", "health_of", "judged_kinds", "survey"]
