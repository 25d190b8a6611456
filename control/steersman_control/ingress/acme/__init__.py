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
"""
