"""DNS messages: the zone's answers as bytes, truncated to the client's limit, and refusals."""

from __future__ import annotations

import struct
from collections.abc import Iterable

from dnslib import AAAA, CNAME, EDNS0, NS, PTR, QTYPE, RD, RR, SOA, SRV, TXT, A, DNSError, DNSRecord

from steersman_net.dns import records
from steersman_net.dns.records import Record

HEADER = 12
PLAIN_LIMIT = 512  # bytes in a UDP answer to a client that advertises no size (RFC 1035, 4.2.1)
EDNS_LIMIT = 1232  # caps the size that a client advertises, to avoid fragmentation
STREAM_LIMIT = 65535
TRUNCATED = 0x02  # the TC bit, in the header's third byte
SMALLEST_RECORD = 12  # bytes: a pointer to its name, type, class, TTL and length
OPT = b"\0" + struct.pack(">HHIH", QTYPE.OPT, EDNS_LIMIT, 0, 0)


def limit_of(question: DNSRecord, *, stream: bool) -> int:
    """Return the maximum size of a response, in bytes."""
    return STREAM_LIMIT if stream else min(_advertised_size(question), EDNS_LIMIT)


def _advertised_size(question: DNSRecord) -> int:
    edns = next((extra for extra in question.ar if extra.rtype == QTYPE.OPT), None)
    return max(int(edns.rclass), PLAIN_LIMIT) if edns else PLAIN_LIMIT


def fitted(response: bytes, query: bytes, question: DNSRecord) -> bytes:
    """Return a nameserver's UDP response, truncated if it is larger than the client accepts.

    Some nameservers ignore the client's size limit.
    """
    if len(response) <= _advertised_size(question):
        return response
    try:
        return pack(DNSRecord.parse(response), question, stream=False)
    except (DNSError, ValueError, UnicodeError, IndexError, struct.error):
        empty = refusal(query, response[3] & 0xF)
        return empty[:2] + bytes([empty[2] | TRUNCATED]) + empty[3:]


def pack(reply: DNSRecord, question: DNSRecord, *, stream: bool) -> bytes:
    """Return the bytes of an answer: as many records as the client accepts, with the truncation bit if there are more."""
    limit = limit_of(question, stream=stream)
    if len(reply.rr) * SMALLEST_RECORD > limit:
        reply.rr, reply.header.tc = reply.rr[: limit // SMALLEST_RECORD], 1
    opt = [EDNS0(udp_len=EDNS_LIMIT)] if any(extra.rtype == QTYPE.OPT for extra in question.ar) else []
    reply.ar = [*(extra for extra in reply.ar if extra.rtype != QTYPE.OPT), *opt]
    packed = reply.pack()
    if len(packed) > limit:  # drop the additional records, which are optional
        reply.ar = opt
        packed = reply.pack()
    if len(packed) > limit:
        reply.header.tc, reply.auth = 1, []
        # Binary search for the largest number of records that fits.
        answers, fitting, too_many = reply.rr, 0, len(reply.rr)
        while too_many - fitting > 1:
            reply.rr = answers[: (fitting + too_many) // 2]
            if len(reply.pack()) <= limit:
                fitting = len(reply.rr)
            else:
                too_many = len(reply.rr)
        reply.rr = answers[:fitting]
        packed = reply.pack()
    return bytes(packed)


def refusal(query: bytes, rcode: int) -> bytes:
    """Build an error response that repeats the question, if the question can be parsed."""
    end = _question_end(query)
    flags = 0x80 | (query[2] & 0x79)  # an answer; the client's opcode and recursion-desired flag
    opt = OPT if query[end : end + 3] == OPT[:3] else b""
    counts = struct.pack(">4H", end > HEADER, 0, 0, bool(opt))
    return query[:2] + bytes([flags, rcode]) + counts + query[HEADER:end] + opt


def _question_end(query: bytes) -> int:
    """Return the offset after a message's question, or HEADER unless it has exactly one complete question."""
    offset = HEADER
    if query[4:6] != b"\0\1":
        return HEADER
    while offset < len(query) and query[offset]:
        if query[offset] > 63:  # a compression pointer, which the name in a question never needs
            return HEADER
        offset += 1 + query[offset]
    return offset + 5 if offset + 5 <= len(query) and offset - HEADER < 255 else HEADER


def resource_records(records: Iterable[Record]) -> list[RR]:
    """Convert the zone's records to dnslib's."""
    return [RR(record.name, record.type, ttl=record.ttl, rdata=_rdata(record)) for record in records]


def _rdata(record: Record) -> RD:
    data = record.data
    if record.type == records.SRV:
        assert isinstance(data, tuple)
        priority, weight, port, target = data
        return SRV(priority, weight, port, target)
    if record.type == records.SOA:
        master, mailbox, *times = str(data).split()
        return SOA(master, mailbox, tuple(int(number) for number in times))
    simple = {
        records.A: A,
        records.AAAA: AAAA,
        records.CNAME: CNAME,
        records.PTR: PTR,
        records.TXT: TXT,
        records.NS: NS,
    }
    return simple[record.type](data)
