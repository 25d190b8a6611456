"""The cluster's DNS server on one host. It answers UDP and TCP queries from a `Zone`.

It runs in a separate process (`steersman_net.dns.process`) and caches encoded replies until the zone changes. Names outside the
zone, including ExternalName targets, are forwarded to the host's nameservers. If the host has none, queries for outside
names are refused, so that the client does not wait for a timeout.

A pod of a Compose project gets Docker's order: its project's names, then the name as written, and the names of other
namespaces only if that fails in any way. If it has its own nameservers (`podupstream`), they replace the host's, and
the administrator's rules for outside names.

Failure: no client input raises. A message without a header is dropped, a malformed query gets FORMERR, and an internal
error gets SERVFAIL.
"""

from __future__ import annotations

import asyncio
import logging
import socket
import struct
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING

from dnslib import EDNS0, DNSError, DNSLabelError, DNSQuestion, DNSRecord

from steersman.clock import Clock
from steersman_net.dns.entries import Client
from steersman_net.dns.failures import REPORT_PREFIX, RecentResponses
from steersman_net.dns.messages import EDNS_LIMIT, HEADER, fitted, pack, refusal, resource_records
from steersman_net.dns.metrics import METRICS
from steersman_net.dns.podupstream import PodUpstreams
from steersman_net.dns.records import (
    AAAA,
    CNAME,
    FORMERR,
    NOERROR,
    NOTIMP,
    NXDOMAIN,
    REFUSED,
    SERVFAIL,
    A,
    Answer,
    Record,
    Zone,
)
from steersman_net.dns.upstream import Upstream

if TYPE_CHECKING:
    from steersman_net.dns.custom import CustomNames

log = logging.getLogger(__name__)

CACHE_SIZE = 4096  # answers kept; at some 200 bytes each, under 1 MB
MAX_QUERY_BYTES = 4096  # a longer UDP query is cut off, and gets FORMERR
TCP_IDLE_S = 10.0
MAX_TCP_CONNECTIONS = 512
DATAGRAM_BATCH_SIZE = 64  # datagrams read per loop iteration, so that streams and upstream replies get a turn too
DRAIN_TIMEOUT_S = 5.0  # how long shutdown waits for queries in flight; their clients wait no longer
TRANSFERS = (251, 252)  # IXFR, AXFR: zone transfers, which are not offered


@dataclass(frozen=True, slots=True)
class Question:
    """A query to forward upstream: the client's query, or a lookup of `target`, whose CNAME record is in `known`.

    If `custom` is set, it answers the query instead.
    """

    query: bytes
    record: DNSRecord
    known: tuple[Record, ...] = ()
    target: str = ""
    custom: CustomNames | None = None
    client: str = ""


class DnsServer:
    """Answers DNS queries on the sockets that are passed to `start`."""

    def __init__(self, zone: Zone, upstream: Upstream, clock: Clock) -> None:
        self.internal_clients: frozenset[str] = frozenset()  # addresses whose queries the host never forwards
        self._zone = zone
        self._upstream = upstream
        self._pod_upstreams = PodUpstreams(zone)
        self._clock = clock
        self._custom: CustomNames | None = None
        self._cache: dict[tuple[Client | None, bytes], tuple[bytes, int]] = {}
        self._cache_serial = 0
        self._recent = RecentResponses()
        self._tasks: set[asyncio.Task[None]] = set()
        self._connections = 0
        self._datagrams: socket.socket | None = None
        self._server: asyncio.Server | None = None

    def customize(self, custom: CustomNames | None) -> None:
        """Replace the administrator's names and forwarding rules."""
        self._custom = custom
        self._cache.clear()

    async def start(self, datagrams: socket.socket, streams: socket.socket) -> None:
        """Start answering queries, including those already queued on the sockets."""
        self._datagrams = datagrams
        asyncio.get_running_loop().add_reader(datagrams, self._read)
        self._server = await asyncio.start_server(self._serve_stream, sock=streams)

    async def stop(self) -> None:
        """Stop accepting queries, and answer the queries in flight.

        Unread queries stay in the shared sockets for the next process.
        """
        if self._datagrams:
            asyncio.get_running_loop().remove_reader(self._datagrams)
        if self._server:
            self._server.close()
        if self._tasks:
            await asyncio.wait(self._tasks, timeout=DRAIN_TIMEOUT_S)
        for task in self._tasks:
            task.cancel()
        self._upstream.close()
        self._pod_upstreams.close()

    # --- answering --------------------------------------------------------------------------------------------------

    def respond(self, query: bytes, *, stream: bool, client: str = "") -> bytes | Question | None:
        """Return the response's bytes, a question to forward upstream, or None when no response can be sent.

        Args:
            query: a message as received.
            stream: whether it came by TCP, where answers need not be truncated.
            client: the sender's address.
        """
        if len(query) < HEADER or query[2] & 0x80:  # too short to have an id, or itself a response
            return None
        if self._cache_serial != self._zone.serial:
            self._cache.clear()
            self._cache_serial = self._zone.serial
        pod = self._zone.clients.get(client)
        may_use_cache = not stream and not (self._custom and self._custom.depends_on_client)
        cached = self._cache.get((pod, query[2:])) if may_use_cache else None
        if cached:
            cached_reply, rcode = cached
            return _counted(query[:2] + cached_reply, rcode)
        try:
            record = DNSRecord.parse(query)
            name = str(record.q.qname).lower().rstrip(".") if record.questions else ""
        except (DNSError, ValueError, UnicodeError, IndexError, struct.error):
            return _counted(refusal(query, FORMERR), FORMERR)
        if rcode := _rejection_code(query, record):
            return _counted(refusal(query, rcode), rcode)
        has_own_servers = bool(pod and pod.nameservers)
        try:
            known = self._zone.answer(name, record.q.qtype, pod)
            in_project = self._zone.project_answer(name, record.q.qtype, pod) if pod and known.outside else None
            custom = None if in_project or (has_own_servers and known.outside) else self._custom
            if custom and custom.affects(f"{name}.", record.q.qtype, client):
                return Question(query, record, custom=custom, client=client)
            answer = self._answer(query, record, in_project or known, client, stream=stream)
        except Exception:
            log.exception("cannot answer the DNS query for %r", name)
            return _counted(refusal(query, SERVFAIL), SERVFAIL)
        if isinstance(answer, Question) and client in self.internal_clients and not has_own_servers:
            return self._last_resort(answer, self._failure(answer, stream=stream), stream=stream)
        return answer

    def _upstream_of(self, client: str) -> Upstream:
        return self._pod_upstreams.of(client) or self._upstream

    def _failure(self, question: Question, *, stream: bool) -> bytes:
        """Return the response to an outside name that no nameserver has answered."""
        if question.client not in self.internal_clients:
            return refusal(question.query, SERVFAIL)
        # Docker answers SERVFAIL, at which musl would give up before it has tried all search domains.
        reply = self._reply(question.record, Answer(NXDOMAIN, outside=True), question.client)
        return pack(reply, question.record, stream=stream)

    def _last_resort(self, question: Question, response: bytes, *, stream: bool) -> bytes:
        """Count and return the response to an outside name. If it is an error, a Compose pod may get a Service instead."""
        record, rcode = question.record, response[3] & 0xF
        pod = self._zone.clients.get(question.client)
        if pod and rcode != NOERROR and not question.target:
            name = str(record.q.qname).lower().rstrip(".")
            if answer := self._zone.fallback_answer(name, record.q.qtype, pod):
                return _counted(pack(self._reply(record, answer, question.client), record, stream=stream), answer.rcode)
        return _counted(response, rcode)

    def _answer(
        self, query: bytes, record: DNSRecord, answer: Answer, client: str, *, stream: bool
    ) -> bytes | Question:
        kind = int(record.q.qtype)
        pod = self._zone.clients.get(client)
        outside = answer.outside  # such an answer is not cached: the host may get a nameserver at any time
        if outside and self._upstream_of(client):
            return Question(query, record, client=client)
        if answer.records and answer.records[0].type == CNAME and kind != CNAME:
            target = str(answer.records[0].data)
            target_answer = self._zone.answer(target, kind, pod)
            outside = target_answer.outside
            if outside and self._upstream_of(client):
                return Question(query, record, answer.records, target, client=client)
            if not outside:  # a cluster name without an address counts as nonexistent
                answer = (
                    Answer(records=(*answer.records, *target_answer.records)) if target_answer.records else Answer()
                )
        reply = pack(self._reply(record, answer, client), record, stream=stream)
        if answer.outside:
            return self._last_resort(Question(query, record, client=client), reply, stream=stream)
        # Several records are rotated on each answer, to spread clients.
        if not stream and not outside and len(answer.records) <= 1:
            if len(self._cache) >= CACHE_SIZE:
                self._cache.clear()
            self._cache[pod, bytes(query[2:])] = (reply[2:], answer.rcode)
        return _counted(reply, answer.rcode)

    def _reply(self, record: DNSRecord, answer: Answer, client: str) -> DNSRecord:
        reply = record.reply(ra=1 if self._upstream_of(client) else 0, aa=0 if answer.outside else 1)
        reply.header.rcode = answer.rcode
        records = answer.records
        if len(records) > 1 and records[0].type in (A, AAAA) and not answer.ordered:
            turn = record.header.id % len(records)
            records = records[turn:] + records[:turn]
        reply.add_answer(*resource_records(records))
        reply.add_ar(*resource_records(answer.additional))
        if answer.negative and not answer.outside:
            reply.add_auth(*resource_records((self._zone.soa(),)))
        return reply

    async def _resolve(self, question: Question, *, stream: bool) -> bytes:
        return self._last_resort(question, await self._forward(question, stream=stream), stream=stream)

    async def _forward(self, question: Question, *, stream: bool) -> bytes:
        """Ask the upstream resolvers. If none replies, return SERVFAIL so that the client may retry."""
        query, record = question.query, question.record
        if question.custom:
            may_forward = question.client not in self.internal_clients
            return await _custom_response(question.custom, question, stream=stream, may_forward=may_forward)
        if question.target:  # resolve the target of a cluster name's CNAME, and return both records
            lookup = DNSRecord(record.header, q=DNSQuestion(question.target, record.q.qtype))
            lookup.add_ar(EDNS0(udp_len=EDNS_LIMIT))
            query = bytes(lookup.pack())
        upstream_reply = await self._upstream_of(question.client).ask(query, stream=stream)
        if upstream_reply is None:
            return self._failure(question, stream=stream)
        if not question.target:
            return upstream_reply if stream else fitted(upstream_reply, query, record)
        try:
            response = DNSRecord.parse(upstream_reply)
        except (DNSError, ValueError, UnicodeError, IndexError, struct.error):
            return refusal(question.query, SERVFAIL)
        reply = record.reply(ra=1, aa=0)
        reply.header.rcode, reply.header.tc = response.header.rcode, response.header.tc
        reply.add_answer(*resource_records(question.known), *response.rr)
        reply.add_auth(*response.auth)
        return pack(reply, record, stream=stream)

    # --- transports ------------------------------------------------------------------------------------------------

    def _read(self) -> None:
        assert self._datagrams
        for _ in range(DATAGRAM_BATCH_SIZE):
            try:
                query, client = self._datagrams.recvfrom(MAX_QUERY_BYTES)
            except OSError:  # nothing left to read
                return
            if query.startswith(REPORT_PREFIX) and client[0] == self._datagrams.getsockname()[0]:
                with suppress(OSError):
                    self._datagrams.sendto(self._recent.report(query, self._clock.monotonic()), client)
            else:
                self._answer_datagram(query, client)

    def _answer_datagram(self, query: bytes, client: tuple[str, int]) -> None:
        """Answer a UDP query immediately, or start a task that forwards it upstream."""
        began = self._clock.monotonic()
        answer = self.respond(query, stream=False, client=client[0])
        if isinstance(answer, Question) and not answer.custom and self._upstream_of(client[0]).busy:
            answer = self._last_resort(answer, refusal(query, REFUSED), stream=False)
        if isinstance(answer, bytes):
            self._send(answer, client, began)
        elif answer is not None:
            task = asyncio.get_running_loop().create_task(self._relay(answer, client, began))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)

    async def _relay(self, question: Question, client: tuple[str, int], began: float) -> None:
        self._send(await self._resolve(question, stream=False), client, began)

    def _send(self, answer: bytes, client: tuple[str, int], began: float) -> None:
        assert self._datagrams
        try:
            self._datagrams.sendto(answer, client)
        except OSError:  # the client is gone, or has stopped reading
            return
        self._recent.record(client[0], answer, began)
        METRICS.observe(self._clock.monotonic() - began)

    async def _serve_stream(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        peer = writer.get_extra_info("peername")
        if task is None or peer is None or self._connections >= MAX_TCP_CONNECTIONS:
            writer.close()
            return
        self._tasks.add(task)
        self._connections += 1
        try:
            while True:
                async with asyncio.timeout(TCP_IDLE_S):
                    length = int.from_bytes(await reader.readexactly(2), "big")
                    query = await reader.readexactly(length)
                answer = self.respond(query, stream=True, client=peer[0])
                if answer is None:
                    break
                if isinstance(answer, Question):
                    answer = await self._resolve(answer, stream=True)
                writer.write(len(answer).to_bytes(2, "big") + answer)
                async with asyncio.timeout(TCP_IDLE_S):
                    await writer.drain()
        except (TimeoutError, OSError, asyncio.IncompleteReadError):
            pass
        finally:
            self._tasks.discard(task)
            self._connections -= 1
            writer.close()


async def _custom_response(custom: CustomNames, question: Question, *, stream: bool, may_forward: bool) -> bytes:
    record = question.record
    reply = record.reply(ra=1, aa=0)
    try:
        name = str(record.q.qname).lower()
        rcode, *sections = await custom.resolve(name, record.q.qtype, question.client, may_forward=may_forward)
        reply.header.rcode = rcode
        reply.rr, reply.auth, reply.ar = map(list, sections)
        return pack(reply, record, stream=stream)
    except (DNSError, DNSLabelError, ValueError, IndexError, struct.error):
        return refusal(question.query, SERVFAIL)


def _rejection_code(query: bytes, record: DNSRecord) -> int:
    """Return the error code for a well-formed question that is not answered, or 0."""
    if (query[2] >> 3) & 0xF:  # an opcode other than QUERY
        return NOTIMP
    if len(record.questions) != 1:
        return FORMERR
    return REFUSED if record.q.qclass not in (1, 255) or record.q.qtype in TRANSFERS else 0


def _counted(answer: bytes, rcode: int) -> bytes:
    METRICS.count(rcode)
    return answer
