"""Remembers each client's last DNS responses, so that `steer why` can name failing lookups and used Services.

Recording only stores the response's first bytes. They are parsed when the agent asks, with a datagram that starts with
`REPORT_PREFIX`. The server answers that datagram only if it comes from the server's own address, which no pod's network
has.
"""

from __future__ import annotations

import socket
from collections import Counter, deque
from collections.abc import Iterator, Sequence
from typing import Final

import msgspec
from dnslib import DNSBuffer, DNSError, DNSQuestion

from steersman_net.dns.messages import HEADER
from steersman_net.dns.records import SERVFAIL, A

REPORT_PREFIX: Final = b"\0\0failed lookups "  # no valid query starts like this
INSPECTION_ID: Final = 0x5354  # the ID of the queries that the agent sends in a pod's name, which are not recorded
MAX_CLIENTS: Final = 256
RESPONSES_PER_CLIENT: Final = 64  # a failed lookup takes about 8: two types for each search domain
QUESTION_END: Final = HEADER + 260  # the offset at which the longest possible question ends
MAX_NAMES: Final = 5  # the most names in one report
REPORT_TIMEOUT_S: Final = 1.0


class ReportRequest(msgspec.Struct, frozen=True):
    """Asks for a client's failures in the last `seconds`. `searches` are the client's search domains.

    With `services`, it asks for the Services whose names resolved.
    """

    client: str
    seconds: float
    searches: tuple[str, ...]
    services: bool = False


class RecentResponses:
    """The last responses by client address."""

    def __init__(self) -> None:
        self._clients: dict[str, deque[tuple[float, bytes]]] = {}

    def record(self, client: str, response: bytes, now: float) -> None:
        if int.from_bytes(response[:2]) == INSPECTION_ID:
            return
        responses = self._clients.get(client)
        if responses is None:
            if len(self._clients) >= MAX_CLIENTS:
                del self._clients[next(iter(self._clients))]
            responses = self._clients[client] = deque(maxlen=RESPONSES_PER_CLIENT)
        responses.append((now, response[:QUESTION_END]))

    def report(self, datagram: bytes, now: float) -> bytes:
        """Answer a request of `count_lookups`."""
        try:
            request = msgspec.json.decode(datagram.removeprefix(REPORT_PREFIX), type=ReportRequest)
        except ValueError:
            return b""
        recent = [response for time, response in self._clients.get(request.client, ()) if now - time < request.seconds]
        return msgspec.json.encode(_services(recent) if request.services else _failures(recent, request.searches))


def _lookups(responses: Sequence[bytes]) -> Iterator[tuple[str, int]]:
    """Yield the name and the response code of each address lookup."""
    for response in responses:
        try:
            question = DNSQuestion.parse(DNSBuffer(response[HEADER:]))
        except DNSError:
            continue
        if question.qtype == A:
            yield str(question.qname).lower().rstrip("."), response[3] & 0xF


def _services(responses: Sequence[bytes]) -> dict[str, int]:
    """Count the successful lookups of Services, by names of the form NAME.NAMESPACE.svc."""
    names = (name.partition(".svc.") for name, rcode in _lookups(responses) if not rcode)
    return dict(Counter(f"{name}.svc" for name, separator, _ in names if separator).most_common(MAX_NAMES))


def _failures(responses: Sequence[bytes], searches: Sequence[str]) -> dict[str, int]:
    """Count the failed address lookups by name.

    A resolver tries each search domain in turn, so a failure does not count if another form of the name then succeeded.
    """
    failed: list[tuple[str, int]] = []
    for name, rcode in _lookups(responses):
        if rcode:
            failed.append((name, rcode))
        else:  # an earlier SERVFAIL for the same name still counts: the upstream server is flaky
            forms = _forms(name, searches)
            failed = [entry for entry in failed if entry == (name, SERVFAIL) or not forms & _forms(entry[0], searches)]
    counts: dict[str, int] = {}
    for name, rcode in dict.fromkeys(failed):
        short = name
        while (shorter := min(_forms(short, searches), key=len)) != short:
            short = shorter
        counts[short] = max(counts.get(short, 0), failed.count((name, rcode)))
    return dict(sorted(counts.items(), key=lambda entry: -entry[1])[:MAX_NAMES])


def _forms(name: str, searches: Sequence[str]) -> set[str]:
    """The names that a program may have looked up to cause a query."""
    return {name, *(name.removesuffix(f".{domain}") for domain in searches)}


def count_lookups(server: tuple[str, int], request: ReportRequest) -> dict[str, int] | None:
    """Ask this host's DNS server. Returns None if it does not answer. Blocks."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in server[0] else socket.AF_INET, socket.SOCK_DGRAM) as sock:
            sock.settimeout(REPORT_TIMEOUT_S)
            sock.bind((server[0], 0))
            sock.connect(server)
            sock.send(REPORT_PREFIX + msgspec.json.encode(request))
            return msgspec.json.decode(sock.recv(65535), type=dict[str, int])
    except (OSError, ValueError):
        return None
