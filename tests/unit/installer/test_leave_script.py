"""leave.sh knows the names of the agent's network interfaces and nftables tables."""

from __future__ import annotations

import re
from fnmatch import fnmatchcase

from steersman_common.network.ipfamilies import FAMILIES
from steersman_installer.host import FILES
from steersman_net.plan import pod_link


def test_every_interface_and_table_of_the_pod_network_is_removed() -> None:
    script = (FILES / "leave.sh").read_text()
    source = "".join(path.read_text() for path in (FILES.parents[2] / "net").rglob("*.py"))
    deleted = re.search(r"s/\^table (.*)/delete", script)[1]
    tables = re.findall(r'"((?:ip6?|inet|bridge|arp|netdev|\{family.ip\}) steersman[\w-]*)"', source)
    assert tables
    for family in FAMILIES:
        assert [table for table in tables if not re.match(deleted, table.format(family=family))] == []
    patterns = " | ".join(re.findall(r"^  (.*)\) ;;", script, re.MULTILINE)).split(" | ")
    for link in (pod_link("uid"), *re.findall(r'"(st-\w+)"', source)):
        assert any(fnmatchcase(link, f"st-{pattern}") for pattern in patterns), link
