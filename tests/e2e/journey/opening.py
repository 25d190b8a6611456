"""Turns everything on, as an owner does on the first day."""

from __future__ import annotations

from typing import Final

from steersman_lab import registry_images
from tests.e2e.datahistories import classes
from tests.e2e.journey import applications
from tests.e2e.journey.cluster import Cluster
from tests.e2e.journey.record import FRONT, NOTES, SHOP
from tests.e2e.journey.visitors import Visitor
from tests.e2e.monitored.applications import document
from tests.e2e.monitored.programs import default_images
from tests.e2e.monitored.receiver import Receiver
from tests.e2e.raised import eventually

BACKUP_SCHEDULE: Final = "*/5 * * * *"
KEPT_BACKUPS: Final = 4


def turn_everything_on(cluster: Cluster, receiver: Receiver) -> None:
    eventually(lambda: cluster.client.get("storageclasses", classes.REPLICATED), "all nodes have Btrfs", every=1)
    registry_images.push_missing(cluster.access, default_images() | {applications.IMAGE: applications.image()})
    for namespace, objects in applications.manifests().items():
        cluster.apply(document("v1", "Namespace", namespace))
        cluster.apply(*objects, namespace=namespace)
    cluster.steer("compose", "-f", str(applications.compose_file(cluster.directory, 1)), "up", "--detach")
    cluster.apply(*applications.front_entrance(), namespace=FRONT.namespace)
    for app in (NOTES, SHOP):
        cluster.apply(applications.certificate(app), namespace=app.namespace)
    urls = ("--notify", receiver.url, "--heartbeat-url", receiver.heartbeat_url)
    cluster.steer("monitoring", "install", "--storage", "256Mi", "--service-type", "ClusterIP", *urls)
    schedule_backups(cluster)


def schedule_backups(cluster: Cluster) -> None:
    keep = ("--keep", str(KEPT_BACKUPS))
    cluster.steer("backup", "schedule", "set", BACKUP_SCHEDULE, *keep, "--repo", cluster.members_repository)


def wait_until_served(cluster: Cluster, visitors: dict[str, Visitor]) -> None:
    """Wait until every node serves every application. The site may have to wake up."""

    def are_served() -> bool:
        for node in cluster.nodes:
            for visitor in visitors.values():
                visitor.entry = node
                request = visitor.request()
                assert not request.error, request
        return True

    eventually(are_served, "all applications answer", every=2)
