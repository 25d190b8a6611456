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

Choices where the specification leaves room:

- ListenerSets: a listener cannot take a port or hostname that another namespace already uses at the Gateway, even if
  its ListenerSet is older. It gets the condition `Conflicted`.
- Redirects: a redirect with a scheme and no port goes to the scheme's default port. Without a scheme, it goes to the
  listener's port. At the shared address, a redirect within a host keeps the port of the `Host` header.
- `Host` header: a rule's `RequestHeaderModifier` can set it. Any other change of that header makes the rule return 500.
- CORS: the proxy answers every preflight request itself. An origin that is not allowed gets no CORS headers.
- Retries: a rule with `retry` is also retried if the backend disconnects or exceeds `timeouts.backendRequest`.
- UDP weights: the client's port selects the backend, so a flow stays with one backend.
"""
