"""A pod keeps trying a name only if it has looked the name up repeatedly, lately, and after its start-up."""

import msgspec
import pytest
from dnslib import RCODE, DNSRecord

from steersman_net.dns.failures import RecentResponses, ReportRequest
from steersman_node.inspection import measurements

POD = "10.0.0.2"
SEARCHES = ("default.svc.cluster.local", "svc.cluster.local")
FAILS = RCODE.NXDOMAIN
RESOLVES = RCODE.NOERROR


@pytest.mark.parametrize(
    ("lookups", "now", "retried"),
    [
        ({0: FAILS, 10: FAILS, 20: FAILS}, 25, ("db",)),
        ({0: RESOLVES, 10: RESOLVES, 20: RESOLVES}, 25, ("db.default.svc",)),
        ({0: FAILS, 1: FAILS, 2: FAILS}, 5, None),
        ({0: FAILS, 5: FAILS, 10: FAILS}, 25, ()),
        ({20: FAILS, 30: FAILS, 40: FAILS}, 90, ()),
        ({0: FAILS, 10: FAILS, 20: FAILS, 24: RESOLVES}, 25, ()),
        ({20: FAILS}, 25, ()),
    ],
    ids=["failing", "resolving", "starting", "only at start-up", "given up", "waited for it", "once"],
)
def test_retried_names(monkeypatch, lookups, now, retried):
    recent = RecentResponses()
    for time, code in lookups.items():
        response = DNSRecord.question(f"db.{SEARCHES[0]}").reply()
        response.header.rcode = code
        recent.record(POD, bytes(response.pack()), time)

    def count_lookups(_server, request):
        return msgspec.json.decode(recent.report(msgspec.json.encode(request), now))

    monkeypatch.setattr(measurements, "count_lookups", count_lookups)
    server = ("127.0.0.1", 53)
    run = ReportRequest(POD, now + 0.5, SEARCHES)
    counts = count_lookups(server, run) | count_lookups(server, msgspec.structs.replace(run, services=True))
    assert measurements.retried_names(server, run, counts) == retried
