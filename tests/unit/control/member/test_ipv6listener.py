"""A member opens its IPv6 socket once the port is free, even if nothing is written meanwhile."""

import asyncio
import errno

import msgspec

from steersman.clock import ManualClock
from steersman_common.settings import API_OVER_IPV6
from steersman_control.member import ipv6listener
from steersman_control.registry import REGISTRY
from steersman_control.store.interface import Put, Txn
from steersman_control.store.local import LocalStore
from tests.support.patience import until


class BusyPort:
    """A REST server whose IPv6 port is taken for its first three attempts."""

    port = 6443

    def __init__(self):
        self.attempts = 0
        self.is_open = False

    async def open_ipv6(self):
        self.attempts += 1
        if self.attempts <= 3:
            raise OSError(errno.EADDRINUSE, "Address already in use")
        self.is_open = True


async def test_a_busy_port_is_tried_again_in_an_idle_cluster_and_logged_once(monkeypatch, caplog):
    monkeypatch.setattr(ipv6listener, "RETRY_S", 0)
    store, server = LocalStore(ManualClock()), BusyPort()
    system = {"metadata": {"name": "kube-system", "annotations": {API_OVER_IPV6: "true"}}}
    await store.commit(
        [Txn((Put(REGISTRY.find(kind="Namespace").key("", "kube-system"), msgspec.json.encode(system)),))]
    )
    following = asyncio.create_task(ipv6listener.Ipv6Listener(store, server).follow())
    try:
        await until(lambda: server.is_open, "the IPv6 socket is open")
    finally:
        following.cancel()
        await asyncio.gather(following, return_exceptions=True)
    assert caplog.text.count("served only over IPv4") == 1
