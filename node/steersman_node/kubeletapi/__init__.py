"""The read-only part of the kubelet's API, on port 10250, for Prometheus, metrics-server and monitoring agents.

    listeners.py     opens this port, and the metrics port on the loopback address
    server.py        handles a request: checks access, then renders a page of `steersman_node.metrics.pages`
    access.py        asks the leader to authenticate and authorize the client, and caches the decisions
    certificate.py   gets and renews the serving certificate

Other nodes download images here (`steersman_node.runtime.images.sharing`).

The control plane never uses this port. Logs, exec and `nodes/proxy` go through streams that the agent opens.

The agent remembers an allowed request for 60 seconds, and a refused request for 5 seconds. It returns 429 above 20
requests with new credentials in one second, and 503 if it cannot reach the leader. Each connection carries one request.
The serving certificate is for the node's `--address` and name, and lasts one day.

The leader signs that certificate without an approval, but never for a member's address. The HTTP server is our own,
because every pod can reach the port, and aiohttp cannot limit connections before their TLS handshake. The API runs no
commands, so `nodes/proxy` allows none in other teams' pods.
"""
