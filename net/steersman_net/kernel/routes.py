"""Reads and changes the host's routes and routing rules. Ours have the protocol number `ROUTE_PROTOCOL`.

No request here can change a foreign route, even one that appeared after the last read. The kernel's "replace" would, because
it takes the first route with the same destination and metric. So a route is changed by appending the new one and deleting
the old one.
"""

from __future__ import annotations

import errno
import ipaddress
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Final

from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of
from steersman_net.kernel.pyroute import IPRoute, NetlinkError
from steersman_net.plan import OWN_LINKS, ROUTE_PROTOCOL, TUNNEL, ForeignRoute, Route, RoutingRule
from steersman_net.policyrouting import BUILT_IN_TABLES, MAIN_TABLE, ForeignRule

RTNH_F_ONLINK: Final = 0x4
RTNH_F_LINKDOWN: Final = 0x10
RTN_LOCAL: Final = 2
RTN_BLACKHOLE, RTN_UNREACHABLE, RTN_PROHIBIT, RTN_THROW = 6, 7, 8, 9
OWN_METRIC: Final = {IPV4: 0, IPV6: 1024}  # the kernel's defaults
NO_POLICY_ROUTING: Final = (errno.EOPNOTSUPP, errno.EAFNOSUPPORT)


class HostRoutes:
    """The main routing table and the routing rules. All methods raise NetlinkError.

    Attributes:
        foreign_routes: the routes of others, as last read.
        foreign_rules: the rules of others, as last read.
    """

    def __init__(self, netlink: IPRoute, index_of: Callable[[str], int]) -> None:
        self.foreign_routes: Sequence[ForeignRoute] = ()
        self.foreign_rules: Sequence[ForeignRule] = ()
        self._netlink = netlink
        self._index_of = index_of
        self._own: dict[str, list[Route]] = {}  # by destination; an interrupted change leaves two

    def read(self, families: Sequence[Family], names: Mapping[int, str]) -> list[Route | RoutingRule]:
        """Return our routes and rules, and remember the foreign ones. `names` has the links' names by index."""
        routes: list[Route | ForeignRoute] = []
        rules: list[RoutingRule | ForeignRule] = []
        for family in families:
            tables: dict[int, list[Any]] = {}
            for message in self._netlink.get_routes(family=family.socket_family):
                tables.setdefault(message.get_attr("RTA_TABLE"), []).append(message)
            routes += self._parse_routes(family, tables.get(MAIN_TABLE, ()), names)
            rules += self._read_rules(family, tables)
        self.foreign_routes = [route for route in routes if isinstance(route, ForeignRoute)]
        self.foreign_rules = [rule for rule in rules if isinstance(rule, ForeignRule)]
        self._own = {}
        for route in routes:
            if isinstance(route, Route):
                self._own.setdefault(route.destination, []).append(route)
        return [*(own[0] for own in self._own.values()), *(rule for rule in rules if isinstance(rule, RoutingRule))]

    def _parse_routes(
        self, family: Family, messages: Sequence[Any], names: Mapping[int, str]
    ) -> Iterator[Route | ForeignRoute]:
        for message in messages:
            destination = _destination(message, "RTA_DST", family)
            source = message.get_attr("RTA_PREFSRC") or ""
            # IPv6 merges routes with gateways into one with several hops, which has the protocol and source of the first.
            hops = message.get_attr("RTA_MULTIPATH")
            for hop in hops or [message]:
                link = names.get(hop["oif"] if hops else hop.get_attr("RTA_OIF"), "")
                gateway = hop.get_attr("RTA_GATEWAY") or ""
                is_marked = message["proto"] == ROUTE_PROTOCOL
                if is_marked and message["type"] == RTN_BLACKHOLE:
                    yield Route(destination, "")
                elif message["type"] in (RTN_BLACKHOLE, RTN_UNREACHABLE, RTN_PROHIBIT):
                    metric = message.get_attr("RTA_PRIORITY") or 0
                    yield ForeignRoute(destination, is_placeholder=metric > OWN_METRIC[family])
                elif hops and link == TUNNEL:
                    known = self._own.get(destination)
                    yield Route(destination, link, gateway, known[0].source if known else source)
                elif is_marked and link in OWN_LINKS:
                    yield Route(destination, link, gateway, source, local=message["type"] == RTN_LOCAL)
                else:
                    yield ForeignRoute(destination, link, gateway, source, not hop["flags"] & RTNH_F_LINKDOWN)

    def _read_rules(self, family: Family, tables: Mapping[int, Sequence[Any]]) -> Iterator[RoutingRule | ForeignRule]:
        try:
            messages = list(self._netlink.get_rules(family=family.socket_family))
        except NetlinkError as error:
            if error.code not in NO_POLICY_ROUTING:
                raise
            return
        for message in messages:
            priority = message.get_attr("FRA_PRIORITY") or 0
            if message.get_attr("FRA_PROTOCOL") == ROUTE_PROTOCOL:
                yield RoutingRule(_destination(message, "FRA_DST", family), priority)
            else:
                table = message.get_attr("FRA_TABLE") or 0
                routes = () if table in BUILT_IN_TABLES else tables.get(table, ())
                destinations = [
                    _destination(route, "RTA_DST", family) for route in routes if route["type"] != RTN_THROW
                ]
                yield ForeignRule(family, priority, destinations, message["dst_len"])

    def add(self, route: Route) -> None:
        """Add or change our route. If a foreign one is in its place, do nothing: the next read finds the conflict."""
        previous = self._own.get(route.destination, [])
        outdated = [old for old in previous if old != route]
        # IPv6 takes routes with the same next hop for duplicates, and a deletion could not tell them apart.
        same_hop = [old for old in outdated if (old.link, old.gateway) == (route.link, route.gateway)]
        for old in same_hop:
            self._delete(old)
        options = self._next_hop(route)
        if route.source:
            options["prefsrc"] = route.source
        if route.gateway:
            options["flags"] = RTNH_F_ONLINK
        try:
            self._netlink.route("append" if previous else "add", **options)
        except NetlinkError as error:
            if error.code != errno.EEXIST:
                raise
            if not previous:
                return
        for old in outdated:
            if old not in same_hop:
                self._delete(old)
        self._own[route.destination] = [route]

    def remove(self, route: Route) -> None:
        """Remove our routes to a destination."""
        for own in self._own.get(route.destination, ()):
            self._delete(own)
        self._own.pop(route.destination, None)

    def _delete(self, route: Route) -> None:
        try:
            self._netlink.route("del", **self._next_hop(route))
        except NetlinkError as error:
            if error.code not in (errno.ESRCH, errno.ENODEV):  # it went with its link
                raise

    def _next_hop(self, route: Route) -> dict[str, Any]:
        options: dict[str, Any] = {"dst": route.destination, "proto": ROUTE_PROTOCOL}
        if not route.link:
            return options | {"type": "blackhole"}
        # An IPv4 deletion finds a route only with the right type and scope.
        if route.local:
            options |= {"type": "local", "scope": "host"}
        elif route.gateway:
            options["gateway"] = route.gateway
        else:
            options["scope"] = "link"
        return options | {"oif": self._index_of(route.link)}

    def add_rule(self, rule: RoutingRule) -> None:
        options = _rule_options(rule)
        self._netlink.rule("add", suppress_prefixlen=options["dst_len"] - 1, **options)

    def remove_rule(self, rule: RoutingRule) -> None:
        self._netlink.rule("del", **_rule_options(rule))


def _destination(message: Any, attribute: str, family: Family) -> str:
    return str(ipaddress.ip_network(f"{message.get_attr(attribute) or family.unspecified}/{message['dst_len']}"))


def _rule_options(rule: RoutingRule) -> dict[str, Any]:
    address, _, length = rule.destination.partition("/")
    return {
        "family": family_of(address).socket_family,
        "dst": address,
        "dst_len": int(length),
        "priority": rule.priority,
        "table": MAIN_TABLE,
        "protocol": ROUTE_PROTOCOL,
    }
