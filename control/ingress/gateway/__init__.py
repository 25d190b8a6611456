"""The Gateway API (gateway.networking.k8s.io): Gateways and their routes, as rules and ports, with the conditions that
the specification defines.

    views           the objects as they are read            definitions     the kinds, for clusters that have none of their own
    references      what may be named, and what is there    listeners       what each listener is, and why one is not served
    addresses       which Gateways have their own address   portassignment  the listeners' ports on the proxies
    attachment      which routes reach which listeners      isolation       which listener a request belongs to
    routes          rules of routes as the proxies' routes  services        routes that are attached to Services
    statuses        the statuses of routes and policies     gatewaystatus   those of Gateways and ListenerSets
    conditions      conditions and their transition times   translation     all of it together

A Gateway here is not a machine or a process: all Gateways are served by the nodes' proxies, as Ingresses are.
"""
