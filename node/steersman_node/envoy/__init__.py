"""The node's proxy, Envoy: started when there is an Ingress or a Gateway, and configured by delta xDS.

resources       versioned xDS resources; `listeners`, `routes`, `clusters`, `endpoints` and `secrets` build one type each
configuration   the snapshot of all resources, rebuilt incrementally
discovery       the xDS stream, which sends changes in an order that loses no request
holding         routes whose requests wait for a pod: in `gate`, as `availability` decides, within the limits of `waiting`
process         Envoy itself, which outlives the agent; `instance` is one process
replacement     replaces an outdated Envoy without failing a request
manager         starts and connects these parts for the agent
"""
