from __future__ import annotations

from dnslib import DNSRecord

from steersman.clock import SystemClock
from steersman_lab.topology import MACHINE_ADDRESS, MACHINE_NAME
from steersman_lab.uplink.resolver import MachineZone, reachable_hosts
from steersman_net.dns.server import DnsServer
from steersman_net.dns.upstream import Upstream

HOSTS = """\
127.0.0.1 localhost registry.local
::1 ip6-localhost
169.254.1.1 metadata
0.0.0.0 ads.example
# 10.0.0.9 commented
10.0.0.5\tGit.Corp. git # the first entry counts
10.0.0.6 git

not-an-address name
"""


def test_only_entries_that_a_lab_may_reach_are_served() -> None:
    assert reachable_hosts(HOSTS) == {"git.corp": "10.0.0.5", "git": "10.0.0.5"}


def test_the_labs_dns_server_answers_with_the_machines_address():
    server = DnsServer(MachineZone(), Upstream(list), SystemClock())
    reply = server.respond(bytes(DNSRecord.question(MACHINE_NAME).pack()), stream=False)
    assert str(DNSRecord.parse(reply).a.rdata) == MACHINE_ADDRESS
