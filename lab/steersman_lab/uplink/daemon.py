"""Answers a lab's DNS queries and its nodes' requests for registry logins, as the user who started the lab.

The DNS sockets are in the lab's network, but the process stays in the machine's namespaces. It can therefore reach a
resolver on the machine's loopback, such as systemd-resolved with a VPN's split DNS. It can also reach the keyring that
`docker login` may use. Resolvers and logins are looked up for each request, so a VPN or a login that is added after the
lab has started takes effect at once.

    python -P -m steersman_lab.uplink.daemon NAME UID GID
"""

from __future__ import annotations

import asyncio
import json
import os
import pwd
import socket
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, Final

from steersman.clock import SystemClock
from steersman_common.images.logins import lookup
from steersman_common.images.reference import parse
from steersman_common.process import logs
from steersman_lab.topology import SWITCH_ADDRESS, Topology
from steersman_lab.uplink.nodes import PROVIDER_API
from steersman_lab.uplink.resolver import MachineZone
from steersman_net.dns.resolvconf import DEFAULT_PATH, ResolvConf
from steersman_net.dns.server import DnsServer
from steersman_net.dns.upstream import PORT, Upstream
from steersman_net.kernel.netns import NamespaceThread

HOSTS_FILE: Final = Path("/etc/hosts")
HOSTS_CHECK_S: Final = 2.0
DEFAULT_NAMESERVERS: Final = ("127.0.0.1",)  # what glibc asks when resolv.conf names none


def login_response(request: bytes) -> dict[str, Any]:
    """The CredentialProviderResponse for a CredentialProviderRequest."""
    image = parse(json.loads(request)["image"])
    login = lookup(image.repository)
    return {
        "apiVersion": PROVIDER_API,
        "kind": "CredentialProviderResponse",
        "cacheKeyType": "Image",
        "cacheDuration": "0s",
        "auth": {image.domain: {"username": login[0], "password": login[1]}} if login else {},
    }


async def _serve_login(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with closing(writer), suppress(ConnectionError):
        try:
            response = json.dumps(await asyncio.to_thread(login_response, await reader.read()))
        except Exception as error:  # the node reports it with the failed pull
            response = f"cannot read the credentials of `docker login`: {error}"
        writer.write(response.encode())
        await writer.drain()


def _dns_sockets() -> tuple[socket.socket, socket.socket]:
    datagrams = socket.socket(type=socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    datagrams.bind((SWITCH_ADDRESS, PORT))
    return datagrams, socket.create_server((SWITCH_ADDRESS, PORT))


def _become(uid: int, gid: int) -> None:
    if uid != os.getuid():
        os.initgroups(pwd.getpwuid(uid).pw_name, gid)
        os.setgid(gid)
        os.setuid(uid)


async def serve(topology: Topology, uid: int, gid: int) -> None:
    """Open the sockets as root, then answer as the user until cancelled."""
    with closing(NamespaceThread("switch", f"/run/netns/{topology.switch}")) as switch:
        dns_sockets = await switch.run(_dns_sockets)
    await asyncio.start_unix_server(_serve_login, topology.login_socket)
    _become(uid, gid)
    zone, resolv_conf = MachineZone(), ResolvConf(DEFAULT_PATH)
    upstream = Upstream(lambda: resolv_conf.read().nameservers or DEFAULT_NAMESERVERS)
    await DnsServer(zone, upstream, SystemClock()).start(*dns_sockets)
    while True:
        zone.load_hosts(HOSTS_FILE)
        await asyncio.sleep(HOSTS_CHECK_S)


def main() -> None:
    logs.setup("INFO")
    name, uid, gid = sys.argv[1:]
    asyncio.run(serve(Topology(name), int(uid), int(gid)))


if __name__ == "__main__":
    main()
