"""The read-only part of the kubelet's API, on port 10250, for Prometheus, metrics-server and monitoring agents.

    listeners.py     opens this port, and the metrics port on the loopback address
    server.py        handles a request: checks access, then renders a page of `node.metrics.pages`
    access.py        asks the leader to authenticate and authorize the client, and caches the decisions
    certificate.py   gets and renews the serving certificate

Other nodes download images here (`node.runtime.images.sharing`).

The control plane never uses this port. Logs, exec and `nodes/proxy` go through streams that the agent opens.
"""
