"""Gives the session service the addresses of the other members, and channels to them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

import grpc.aio

from steersman_control.api.cluster.members import Members
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.leadership import Leadership
from steersman_control.sessions import remotestreams


class ClusterView:
    """Implements `steersman_control.sessions.service.Cluster`."""

    def __init__(self, leadership: Leadership, members: Members, link: LeaderClient) -> None:
        self._leadership = leadership
        self._members = members
        self._link = link

    def leader_address(self) -> str:
        leader = self._leadership.leader
        return "" if not leader or self._leadership.is_self else self._members.grpc_address(leader)

    def member_addresses(self) -> Sequence[str]:
        return self._members.grpc_addresses()

    def leader_channel(self) -> grpc.aio.Channel | None:
        return self._link.channel()

    def member_names(self) -> Iterable[str]:
        return self._members.announced

    def member_address(self, name: str) -> str:
        return self._members.grpc_address(name)

    def new_channel(self, address: str) -> grpc.aio.Channel:
        return self._link.new_channel(address, remotestreams.OPTIONS)
