"""Sends the registry client's requests to a member that can serve them.

A request goes to the next member if one cannot be reached, or answers that it is unavailable, as it does without a
leader. Later requests of the process start with that member, so a command waits for a failed member only once.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final, TypeVar
from urllib.parse import urlsplit

from steersman.config import ClusterConfig
from steersman.kubeconfig import server_of
from steersman_common.images import client, transport
from steersman_common.images.errors import RegistryError

T = TypeVar("T")

CONNECT_S: Final = 3.0  # if there is another member to try

_preferred: dict[tuple[str, ...], int] = {}  # by a cluster's URLs: the index of the one to try first


def other_servers(cluster: ClusterConfig) -> list[str]:
    """Return the REST URLs of the other members. A URL that is not a member's, such as a load balancer's, has none."""
    configured = server_of(cluster)
    port = urlsplit(configured).port
    urls = dict.fromkeys(f"https://{member.rpartition(':')[0]}:{port}" for member in cluster.members)
    if configured not in urls:
        return []
    return [url for url in urls if url != configured]


class Member:
    """The connections to one member's registry and to its REST API."""

    def __init__(self, api: transport.Endpoint, connect_s: float, registry_read_s: float) -> None:
        registry = replace(api, url=f"{api.url}/v2")
        self.registry = client.Client(registry, timeouts=transport.Timeouts(connect_s, registry_read_s), retries=0)
        self.api = client.Client(api, timeouts=transport.Timeouts(connect_s), retries=0)


class Members:
    """The members of one cluster."""

    def __init__(self, endpoints: Sequence[transport.Endpoint], registry_read_s: float) -> None:
        connect_s = CONNECT_S if len(endpoints) > 1 else client.DEFAULT_TIMEOUTS.connect_s
        self._urls = tuple(endpoint.url for endpoint in endpoints)
        self._members = [Member(endpoint, connect_s, registry_read_s) for endpoint in endpoints]

    @property
    def current(self) -> Member:
        """The member that gets the next request."""
        return self._members[_preferred.get(self._urls, 0)]

    def ask(self, request: Callable[[Member], T], may_repeat: Callable[[], bool] = lambda: True) -> T:
        """Call `request` with one member after another, until one serves it. Raises RegistryError.

        If all fail, a member's own explanation is preferred to a failed connection.
        """
        first = _preferred.get(self._urls, 0)
        failures = []
        for index in (*range(first, len(self._members)), *range(first)):
            try:
                return request(self._members[index])
            except RegistryError as error:
                if not _is_unavailable(error):
                    raise
                failures.append(error)
            _preferred[self._urls] = (index + 1) % len(self._members)
            if not may_repeat():
                raise failures[-1]
        raise next((error for error in failures if error.status), failures[0])

    def close(self) -> None:
        for member in self._members:
            member.registry.close()
            member.api.close()


def _is_unavailable(error: RegistryError) -> bool:
    """Whether another member may succeed. DENIED is the leader's answer when too few members have copied an image."""
    return error.unreachable or (error.status in (503, 504) and "DENIED" not in error.codes)
