"""The node's proxy, Envoy: started when there is an Ingress or a Gateway, and configured by delta xDS.

resources       messages as Envoy's resources; `listeners`, `routes`, `clusters`, `endpoints` and `secrets` make one type each
configuration   all of them, rebuilt where something changed
discovery       the stream in which Envoy learns of changes, in an order that loses no request
process         Envoy itself, which outlives the agent
manager         the agent's part that joins these
"""
