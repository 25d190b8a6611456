"""`cluster pod-range`: the address ranges from which nodes get their pod CIDRs."""

from __future__ import annotations

import click
from google.protobuf.message import Message

from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_rows
from steersman_cli.framework.session import Session


@click.group(name="pod-range")
def pod_range() -> None:
    """List, add and remove the address ranges for pods.

    Each node takes a part of a range, a /24 by default. The first range is --cluster-cidr.

    \b
    Examples:
      steer cluster pod-range list
      steer cluster pod-range add 10.245.0.0/16
    """


@pod_range.command(name="list")
@format_option
@click.pass_obj
def list_ranges(session: Session, output: str) -> None:
    """List the pod ranges, with the number of nodes that each has and can hold.

    \b
    Examples:
      steer cluster pod-range list
    """
    _call(session, "ListPodRanges", pb.ListPodRangesRequest(), output)


@pod_range.command()
@click.argument("cidr")
@format_option
@click.pass_obj
def add(session: Session, cidr: str, output: str) -> None:
    """Add a pod range, so that more nodes can join. Running pods are not affected.

    Choose a range that none of your networks uses: pods can no longer reach other hosts with these addresses.

    \b
    Examples:
      steer cluster pod-range add 10.245.0.0/16
    """
    _call(session, "AddPodRange", pb.PodRangeRequest(cidr=cidr), output)


@pod_range.command()
@click.argument("cidr")
@format_option
@click.pass_obj
def remove(session: Session, cidr: str, output: str) -> None:
    """Remove an added pod range that no node uses.

    \b
    Examples:
      steer cluster pod-range remove 10.245.0.0/16
    """
    _call(session, "RemovePodRange", pb.PodRangeRequest(cidr=cidr), output)


def _call(session: Session, method: str, request: Message, output: str) -> None:
    """Make a call, and print the ranges that the cluster has afterwards."""
    response: pb.PodRanges = session.call("Cluster", method, request)
    if output in DATA_FORMATS:
        print_data(
            output, [{"cidr": item.cidr, "nodes": item.nodes, "capacity": item.capacity} for item in response.ranges]
        )
    else:
        rows = [[item.cidr, str(item.nodes), str(item.capacity)] for item in response.ranges]
        print_rows([["CIDR", "NODES", "CAPACITY"], *rows])
