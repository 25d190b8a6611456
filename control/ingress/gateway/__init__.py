"""The Gateway API (gateway.networking.k8s.io): translates Gateways and routes into rules, ports and status conditions.

    views           the fields that are read from each kind
    definitions     the built-in CustomResourceDefinitions
    references      resolves references, and checks ReferenceGrants
    listeners       validates listeners
    addresses       decides which Gateways have their own address
    portassignment  assigns proxy ports to listeners
    attachment      attaches routes to listeners
    isolation       decides which listener a request belongs to
    routes          translates route rules into proxy routes
    services        routes that are attached to Services
    statuses        the statuses of routes and policies
    gatewaystatus   the statuses of Gateways and ListenerSets
    conditions      conditions and their transition times
    translation     runs all of these steps

A Gateway has no machine or process of its own. The nodes' proxies serve all Gateways and Ingresses.
"""
