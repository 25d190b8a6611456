"""Streams over REST: exec, attach, port-forward, logs and proxies, as Kubernetes' clients speak them.

    service      which subresources are streams, and who may use them
    command      exec, attach              channels    messages over WebSocket
    portforward  connections               spdy        frames over SPDY/3.1     session   its streams
    log          plain HTTP                websocket   its frames               connections, tcp  the transport
    pod_proxy_subresource, node_proxy_subresource      pods/proxy, services/proxy and nodes/proxy

Each stream reaches the agent through a `steersman_control.transport.duplex.Duplex`, as gRPC's streams do.
"""
