"""The benchmark rows, in the order in which they run. Memory comes first, and rows that leave objects behind come last."""

from bench.peers.rows import api, network, streams, workloads

ROWS = (
    workloads.MEMORY,
    workloads.IDLE_WRITES,
    workloads.PODS,
    workloads.UPDATE,
    streams.EXEC,
    streams.PORT_FORWARD,
    streams.LATENCY,
    network.DNS,
    workloads.PULL,
    api.HELM,
    api.REAPPLY,
    api.KUBECTL_APPLY,
    api.CONTROLLER,
    api.REQUESTS,
    network.SERVICE_CONNECTIONS,
)
