"""The provider `netns`: the cluster is a lab of the same name, and each host is a network namespace."""

from __future__ import annotations

from steersman.config import ClusterConfig
from steersman_cli.machine import invoker
from steersman_cli.machine.progress import Progress
from steersman_lab import cluster, hosts, resizing, shutdown, startup
from steersman_lab.lifecycle.provider import run
from steersman_lab.topology import LabError, Topology


class NetnsProvider:
    """Clusters of network namespaces."""

    name = "netns"

    def names(self) -> list[str]:
        return cluster.names()

    def check_privileges(self) -> None:
        cluster.check_root()

    def create(self, name: str, control: int, nodes: int, progress: Progress) -> None:
        if name in self.names():  # an interruption below would delete the existing cluster and its data
            raise LabError(
                f"the cluster {name} already exists: choose another name, or run `steer cluster start {name}`"
            )
        try:
            run(startup.up(name, {"control": control, "nodes": nodes}, invoker.current(), progress))
        except KeyboardInterrupt:
            cluster.down(name, progress)
            raise LabError(f"interrupted: the partly created cluster {name} was removed") from None
        except LabError as error:
            if name in cluster.names():  # a failed lab is kept so that its logs can be read
                raise LabError(f"{error}\nTo clean up, run `steer cluster delete {name}`") from error
            raise

    def access(self, name: str) -> ClusterConfig | None:
        try:
            # labs are machine-wide, so this one may be in another configuration file
            return cluster.access(cluster.load(name))
        except LabError:  # the lab was just deleted, or only partly created
            return None

    def hosts(self, name: str) -> dict[str, str]:
        topology = cluster.load(name)
        return {host.name: hosts.state(topology, host) for host in (*topology.controls, *topology.workers)}

    def add_nodes(self, name: str, count: int, progress: Progress) -> None:
        for _ in range(count):
            run(resizing.add_host(cluster.load_running(name), "node", progress))

    def remove_node(self, name: str, node: str, progress: Progress) -> None:
        topology = cluster.load_running(name)
        # `resize` has already checked for volumes.
        run(resizing.remove_host(topology, topology.host(node), progress, delete_volumes=True))

    def is_stopped(self, name: str) -> bool:
        return not cluster.is_running(Topology(name))

    def stop(self, name: str, progress: Progress) -> None:
        shutdown.stop(cluster.load(name), progress)

    def start(self, name: str, progress: Progress) -> None:
        run(startup.up(name, {}, invoker.current(), progress))

    def delete(self, name: str, progress: Progress) -> None:
        cluster.down(name, progress)
