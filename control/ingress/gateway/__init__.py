"""The Gateway API (gateway.networking.k8s.io): Gateways and their routes, as rules and ports, with the conditions that
the specification defines.

    views         the objects as they are read           definitions   the kinds, for clusters that have none of their own
    references    what may be named, and what is there   listeners     what each listener is, and why one is not served
    routes        rules of routes as the proxies' routes
    attachment    which routes reach which listeners     translation   all of it together
    conditions    conditions, whose times change only with their status

A Gateway here is not a machine or a process: all Gateways share the nodes' proxies, as Ingresses do.
"""
