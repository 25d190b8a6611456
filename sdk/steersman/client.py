"""The asynchronous client.

    async with AsyncClient.connect() as client:
        for pod in await client.list(Pod, "default", labels="app=web"):
            print(pod.name, pod.status.phase)

A `kind` is a class such as `Pod`, which gives typed results, or a name, which gives dictionaries. A name may be written as
for kubectl, such as "deployments", "deploy", "Deployment.apps" or "deployments.v1.apps", or as "apps/v1/Deployment".

A `pod` is a pod's name, a workload or Service such as "deploy/web", or one of these as an object. Of several pods, a ready
one is chosen.

A failed request raises `ApiError`. A `timeout` is in seconds. Calls that wait or stream raise `TimeoutError`, and have no
limit if `timeout` is None.

Reads and idempotent writes are retried on other members for 30 seconds. `batch` and `delete` return the server's
warnings in their results. The other calls log them.
"""

from __future__ import annotations

from pathlib import Path
from typing import Self

from steersman import config
from steersman._client.base import adopt_methods, type_of
from steersman._client.batches import PatchFormat, Propagation, encode
from steersman._client.cluster import Cluster
from steersman._client.containers import Containers
from steersman._client.insight import Insight
from steersman._client.results import ObjectList, WatchEvent, WriteResult
from steersman._client.watches import RESUME_BACKOFF_S
from steersman._client.writes import Writes
from steersman.answers import Answer, Finding
from steersman.clock import Entropy, SystemEntropy
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import manifests
from steersman.traces import Trace
from steersman.transport import DEFAULT_TIMEOUT_S, Duplex, GrpcTransport, Transport
from steersman.types import KubeObject
from steersman.undoing import Undoing

__all__ = [
    "DEFAULT_TIMEOUT_S",
    "RESUME_BACKOFF_S",
    "Answer",
    "ApiError",
    "AsyncClient",
    "Document",
    "Duplex",
    "Entropy",
    "Finding",
    "KubeObject",
    "ObjectList",
    "PatchFormat",
    "Propagation",
    "SystemEntropy",
    "Trace",
    "Undoing",
    "WatchEvent",
    "WriteResult",
    "encode",
    "manifests",
    "type_of",
]


@adopt_methods
class AsyncClient(Writes, Containers, Insight, Cluster):
    """The asyncio client for one cluster. Create it with `connect`.

    Args:
        transport: carries the calls to the cluster.
        namespace: the default for calls and objects that name no namespace.
        actor: recorded as the author of writes, instead of the user.
        lossless: keep the JSON of views so that they can be written back, and report warnings. `steer` and the servers
            turn this off.
    """

    @classmethod
    def connect(cls, cluster: str = "", *, path: str | Path | None = None) -> AsyncClient:
        """Create a client from `steer`'s configuration, a pod's service account or a kubeconfig (`config.discover`).

        `path` selects a configuration file or a kubeconfig, and `cluster` selects a cluster or context in it.

        Raises:
            ConfigError: there is no configuration, or its files cannot be read.
        """
        try:
            settings = config.load(Path(path), cluster) if path else config.discover(cluster)
        except config.ConfigError as error:
            if not path and Path(cluster).is_file():
                error.add_note(f"The first argument is a cluster's name. To use a file, pass path={cluster!r}.")
            raise
        return cls(GrpcTransport.from_config(settings), namespace=settings.namespace)

    def acting_as(self, actor: str) -> AsyncClient:
        """Return a client on the same connection whose writes are attributed to `actor`."""
        return AsyncClient(
            self.transport, namespace=self.namespace, actor=actor, entropy=self._entropy, lossless=self.lossless
        )

    def over(self, transport: Transport) -> AsyncClient:
        """Return a client with the same settings on another transport."""
        return AsyncClient(
            transport,
            namespace=self.namespace,
            actor=self._actor,
            field_manager=self._field_manager,
            entropy=self._entropy,
            lossless=self.lossless,
        )

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    async def close(self) -> None:
        """Close the connections."""
        await self.transport.close()
