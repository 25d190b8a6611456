"""The choice of a node's IPv6 address."""

from steersman_node.network.hostipv6 import choose

LISTING = """\
fe800000000000000000000000000001 02 40 20 80 eth0
fd000000000000000000000000000001 02 40 00 80 eth0
2001cafe000000000000000000000001 02 40 00 01 eth0
2001cafe000000000000000000000002 02 40 00 20 eth0
2001cafe000000000000000000000003 03 40 00 80 docker0
2001cafe000000000000000000000004 02 40 00 00 eth0
2001cafe000000000000000000000005 02 40 00 80 eth0
"""


def test_a_public_address_that_is_neither_temporary_nor_deprecated_is_chosen_and_kept():
    assert choose(LISTING, {"eth0"}, "") == choose(LISTING, {"eth0"}, "2001:cafe::2") == "2001:cafe::4"
    assert choose(LISTING, {"eth0"}, "2001:cafe::5") == "2001:cafe::5"
    assert not choose(LISTING, {"eth1"}, "")
