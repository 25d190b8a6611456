"""Reads the switches of the built-in components. Their records also name the add-ons that the cluster has."""

from __future__ import annotations

from steersman_common.components import switches
from steersman_common.components.ingressclass import Rule
from steersman_control.insight.health import foreignsettings, ingresses
from steersman_control.insight.why.cluster.view import View, cluster_of


def ingress_rule(view: View) -> Rule:
    cluster = cluster_of(view)
    return Rule.of(ingresses.controllers(cluster), foreignsettings.settings(cluster))


def balancer_switch(view: View) -> switches.Switch:
    return switches.read(switches.BALANCER, foreignsettings.settings(cluster_of(view)))
