"""Obtains and renews the certificates of Ingresses and Gateways from an ACME CA (RFC 8555), with HTTP-01 challenges.

    settings    the flags
    requests    decides which Secrets need a certificate for which hosts
    secrets     reads TLS Secrets, and decides whether the issuer manages them
    ledger      back-off and rate limits, which survive a change of leader
    orders      challenge routes and order errors
    client      the protocol, through the `acme` library
    storage     reads and writes through the API
    issuer      the leader's loop

The Ingress controller passes the requests to the issuer, and adds the issuer's challenges to the proxies' routes.

The proxies answer a challenge whatever the users' routes say. Adding a host replaces its Secret's certificate, and a
renewal interrupts no connection. A Secret stays when its Ingress or Gateway is deleted. A user takes over a Secret by
writing another certificate to it. A namespace gets no certificate for another namespace's host.
"""
