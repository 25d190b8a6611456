"""Translates Ingresses and the Gateway API's objects into the ports, hosts and routes of every node's proxy.

    views         the objects as they are read here           ingressclass   which Ingresses are served here
    annotations   those of ingress-nginx, as settings         ingresses      an Ingress as rules, and all of them as tables
    rules         which of several rules for a request counts
    claims        what an object asks of a shared host        ownership      which namespace gets it; `ledger` stores that
    reach         the backends that a namespace may use       assembly       all translations as tables and ports

All of it but `ledger` is pure.
`control.ingress.controller` watches the objects, updates the nodes and writes the objects' status.
"""
