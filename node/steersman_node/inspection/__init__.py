"""Answers the questions of `steer why` about pods' networks and the proxy (`steersman_common.nodes.inspections`)."""
