"""The work that is measured, in the order of a run: memory is measured first, and rows that leave much behind last."""

from bench.peers.rows import api, network, streams, workloads

ROWS = (
    workloads.MEMORY,
    workloads.PODS,
    workloads.UPDATE,
    streams.EXEC,
    streams.PORT_FORWARD,
    streams.LATENCY,
    network.DNS,
    workloads.PULL,
    api.HELM,
    api.CONTROLLER,
    api.REQUESTS,
    network.SERVICE_CONNECTIONS,
)
