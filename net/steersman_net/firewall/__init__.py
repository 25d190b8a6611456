"""Lets the cluster's traffic through the host's firewall: Docker's rules, ufw, firewalld, a plain nftables.conf.

In netfilter a packet must be accepted by every table, so accepting it in a table of our own does not help. Instead, our
table marks the packets that the cluster needs, and each foreign chain that denies by default gets one rule that accepts
marked packets. That rule never changes when nodes or ports do. It cannot defeat NetworkPolicies, which drop packets in
another table.

    marks.py        which packets are marked
    privateports.py whether the cluster's own ports are open only to the private network
    ruleset.py      a model of foreign rules, and where in them the accept rule belongs (pure)
    iptables.py     reads and edits iptables-nft and iptables-legacy
    nftables.py     reads and edits other nftables tables
    firewalld.py    configures firewalld, which has an interface of its own
    listings.py     reads the port rules of ufw and firewalld, for the installer and the doctor
    keeper.py       applies all of it, again after every reload

A host without such a firewall gets no rule and no table.
"""
