"""Answers the queries that the ConfigMap `coredns-custom` affects (`steersman_common.corefile`).

As in CoreDNS, the server block with the longest matching zone handles a query, and its plugins run in a fixed order.
Unlike in CoreDNS, every block answers the cluster's own names, so a block for "local" cannot hide the Services by
accident.

Further differences from CoreDNS:

- A mistake disables only its own directive, or its key if the braces do not match.
- The answer to a rewritten query always has the name that the client asked for.
- `hosts` always falls through in an `.override` key. In a server block without `fallthrough`, an unknown name gets
  NXDOMAIN instead of SERVFAIL.
- Each node forwards from its own address, tries the servers in order, and does not cache their answers. With `tls://`,
  each query opens a connection.

docs/guides/dns.md lists the plugins and their options. An `acl`'s `drop` answers REFUSED. A zone file can have
wildcards.

`cache`, `errors`, `health`, `loadbalance`, `loop`, `prometheus`, `ready`, `reload` and the tuning options of `forward`
are accepted and do nothing.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final, NamedTuple

from dnslib import EDNS0, DNSQuestion, DNSRecord

from steersman_common import corefile
from steersman_common.corefile.model import Forward, Reply, ServerBlock, closest, renamed
from steersman_net.dns.messages import EDNS_LIMIT, TRUNCATED, resource_records
from steersman_net.dns.records import ANY, CNAME, NXDOMAIN, REFUSED, SERVFAIL, Zone
from steersman_net.dns.upstream import PORT, Server, Upstream

log = logging.getLogger(__name__)

MAX_CNAMES: Final = 8
TO_HOST: Final = Forward((".",), (("", PORT),))


class Route(NamedTuple):
    """A rewritten query, and how to answer it.

    `action` is a reply or a forwarding rule. With None, the cluster's zone or the host's nameservers answer.
    """

    name: str
    kind: int
    action: Reply | Forward | None = None


class CustomNames:
    """Resolves queries according to one version of the ConfigMap.

    `address` is this server's IP address, and `nameservers` returns the host's nameservers.
    """

    def __init__(
        self, data: Mapping[str, str], zone: Zone, address: str, nameservers: Callable[[], Sequence[str]]
    ) -> None:
        self._blocks, problems = corefile.parse(data)
        for problem in problems:
            log.warning("ConfigMap %s: %s", corefile.KEY, problem)
        self.depends_on_client = any(rule.networks for block in self._blocks.values() for rule in block.acl)
        self._zone = zone
        self._nameservers = nameservers
        # In CoreDNS' pod, loopback is CoreDNS itself.
        self._own_addresses = {(own, PORT) for own in (address, "127.0.0.1", "::1")}
        self._upstreams: dict[Forward, Upstream] = {}

    def affects(self, name: str, kind: int, client: str) -> bool:
        """Whether a query needs `resolve`. Both methods take names in lower case, with the final dot."""
        route = self._route(name, kind, client)
        return route != Route(name, kind) or any(
            record.type == CNAME for record in self._zone.answer(name[:-1], kind).records
        )

    async def resolve(self, name: str, kind: int, client: str, cnames: int = 0, *, may_forward: bool = True) -> Reply:
        """Answer a query, and follow CNAMEs. Raises dnslib's errors if a rewritten name or a response is invalid.

        Without `may_forward`, a name that only another server knows does not exist.
        """
        target, kind, action = self._route(name, kind, client)
        action = action or self._from_zone(target, kind)
        if isinstance(action, Forward) and not may_forward:
            return Reply(NXDOMAIN)
        reply = await self._forward(action, target, kind) if isinstance(action, Forward) else action
        # glibc discards records for another name than it asked for.
        answer = [renamed(record, name) if record.rname == target else record for record in reply.answer]
        if isinstance(action, Reply) and answer and answer[-1].rtype == CNAME and kind not in (CNAME, ANY):
            if cnames == MAX_CNAMES:
                return Reply(SERVFAIL)
            reply = await self.resolve(str(answer[-1].rdata).lower(), kind, client, cnames + 1, may_forward=may_forward)
            if reply.rcode in (REFUSED, SERVFAIL):
                return Reply(answer=answer) if reply.rcode == REFUSED else reply
            answer += reply.answer
        return reply._replace(answer=answer)

    def _route(self, name: str, kind: int, client: str, zone: str = "") -> Route:
        """Run a server block's plugins for a query: ACLs, rewrites, local records, and then forwarding."""
        zone = zone or closest(name, self._blocks)
        block = self._blocks[zone]
        if denial := next((rule.reply for rule in block.acl if rule.matches(name, kind, client)), None):
            return Route(name, kind, denial)
        for rewrite in block.rewrites:
            if rewritten := rewrite.apply(name, kind):
                name, kind = rewritten
                if rewrite.stop:
                    break
        in_cluster = not self._zone.answer(name[:-1], kind).outside
        action = _local_reply(block, name, kind, in_cluster=in_cluster)
        if action or in_cluster:
            return Route(name, kind, action)
        for forward in block.forwards:
            if closest(name, forward.zones) and not closest(name, forward.excepted):
                if not self._own_addresses.issuperset(forward.servers):
                    return Route(name, kind, forward)
                if zone != ".":
                    return self._route(name, kind, client, ".")
        return Route(name, kind, None if zone == "." else Reply(SERVFAIL))

    def _from_zone(self, name: str, kind: int) -> Reply | Forward:
        answer = self._zone.answer(name[:-1], kind)
        if answer.outside:
            return TO_HOST
        authority = (self._zone.soa(),) if answer.negative else ()
        return Reply(answer.rcode, *map(resource_records, (answer.records, authority, answer.additional)))

    def _servers(self, forward: Forward) -> list[Server]:
        servers: list[Server] = []
        for address, port in forward.servers:
            if (address, port) not in self._own_addresses:
                servers += [(address, port)] if address else self._nameservers()
        return servers

    async def _forward(self, forward: Forward, name: str, kind: int) -> Reply:
        # Each rule has its own limit of queries in flight, so a dead nameserver affects only its zone.
        if forward not in self._upstreams:
            self._upstreams[forward] = Upstream(
                partial(self._servers, forward), force_tcp=forward.force_tcp, tls_name=forward.tls_name
            )
        upstream = self._upstreams[forward]
        if not upstream or upstream.busy:
            return Reply(REFUSED)
        query = bytes(DNSRecord(q=DNSQuestion(name, kind), ar=[EDNS0(udp_len=EDNS_LIMIT)]).pack())
        response = await upstream.ask(query, stream=False)
        if response and response[2] & TRUNCATED:
            response = await upstream.ask(query, stream=True)
        if response is None:
            return Reply(SERVFAIL)
        message = DNSRecord.parse(response)
        return Reply(message.header.rcode, message.rr, message.auth, message.ar)


def _local_reply(block: ServerBlock, name: str, kind: int, *, in_cluster: bool) -> Reply | None:
    """Run the plugins `template`, `hosts` and `file`."""
    for template in block.templates:
        try:
            reply = template.reply(name, kind)
        except ValueError:
            reply = Reply(SERVFAIL)
        if reply and not (in_cluster and reply.rcode == SERVFAIL):
            return reply
    for hosts in block.hosts:
        if reply := hosts.reply(name, kind):
            return reply
    if in_cluster:
        return None
    if any(hosts.ends_search(name, kind) for hosts in block.hosts):
        # CoreDNS answers SERVFAIL, after which musl tries no further search domain.
        return Reply(NXDOMAIN)
    zone = closest(name, block.files)
    return block.files[zone].reply(name, kind) if zone else None
