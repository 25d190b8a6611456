"""A real Kubernetes with one node, on the benchmarks' isolated host. It has no kube-proxy, no DNS and no route to the outside."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from bench.peers.host import run, running
from bench.peers.systems.kubernetes import CONTAINERD_SOCKET, Kubernetes
from tests.support.claims import own_cgroup
from tests.support.relay import relay


@contextmanager
def cluster(directory: Path, images: Path) -> Iterator[Path]:
    """Run a cluster with its data and logs in a new directory, and yield a kubeconfig that works in the caller's network.

    `images` is an archive of all images that pods may use. It must include `bench.peers.images.PAUSE`.
    """
    with (
        own_cgroup("k") as cgroup,
        running(directory, cgroup) as host,
        socket.create_server(("127.0.0.1", 0)) as listener,
    ):
        with host.network():
            kubernetes = Kubernetes(host)
            kubernetes.start_control_plane()
            kubernetes.start_node()
            run("ctr", "--address", host.path(CONTAINERD_SOCKET), "--namespace=k8s.io", "images", "import", images)
            kubernetes.wait_until_ready()
            kubernetes.disconnect()
            threading.Thread(target=_forward, args=(listener, kubernetes.port), daemon=True).start()
        server = f"https://127.0.0.1:{listener.getsockname()[1]}"
        try:
            yield host.write(
                "forwarded-kubeconfig", kubernetes.kubeconfig.read_text().replace(kubernetes.server, server)
            )
            host.check_servers()
        finally:
            listener.shutdown(socket.SHUT_RDWR)  # ends the thread's accept


def _forward(listener: socket.socket, port: int) -> None:
    """Relay the listener's connections to a port on the loopback interface of this thread's network."""
    with suppress(OSError):
        while True:
            client, _ = listener.accept()
            threading.Thread(target=_relay, args=(client, port), daemon=True).start()


def _relay(client: socket.socket, port: int) -> None:
    with client, suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
        for connection in (client, server):
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        relay(client, server)
