"""A lab's connection to the outside: routing, name resolution, proxy variables and registry logins.

Nothing here changes the machine's firewall, routes or forwarding. To the machine, a lab's traffic is that of an
ordinary program, so VPN routes and outgoing firewall rules apply.
docs/internals/decisions/021-lab-uplink.md gives the reasons.
"""
