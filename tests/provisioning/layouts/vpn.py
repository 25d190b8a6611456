"""A VPN of wireguard-go with Tailscale's addresses, MTU and routing rules. A relay on the internet connects all hosts."""

from __future__ import annotations

import subprocess

from steersman_lab import hosts, network
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.commands import give
from tests.provisioning.layouts.layout import Layout, inside

RELAY = "198.51.100.100"
DEVICE = "tailscale0"
MARK = "0x80000"
TABLE = 52
# Each instance gets its own /run, because wireguard-go names its socket after the device.
RELAY_SCRIPT = """
mount -t tmpfs run /run
wireguard-go --foreground relay &
until wg setconf relay {config}; do sleep 0.1; done
ip address add 100.64.0.1/10 dev relay
ip link set relay mtu 1280 up
sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.relay.send_redirects=0
nft 'table ip exit {{ chain outbound {{ type nat hook postrouting priority srcnat; oifname eth0 masquerade; }}; }}'
wait
"""
START = f"""
if [ ! -e /dev/net/tun ]; then
  mkdir -p /dev/net; mknod /dev/net/tun c 10 200
  ip rule add priority 5210 fwmark {MARK} lookup main
  ip rule add priority 5270 lookup {TABLE}
fi
systemd-run --quiet --collect --unit=vpn wireguard-go --foreground {DEVICE}
until wg setconf {DEVICE} /opt/vpn.conf 2>/dev/null; do sleep 0.1; done
ip address add {{address}}/32 dev {DEVICE}
ip link set {DEVICE} mtu 1280 up
ip route add 100.64.0.0/10 dev {DEVICE} table {TABLE}
"""


def _key_pair() -> tuple[str, str]:
    private = subprocess.check_output(["wg", "genkey"], text=True)
    return private.strip(), subprocess.check_output(["wg", "pubkey"], input=private, text=True).strip()


class Vpn:
    """The hosts' addresses are 100.64.0.10, 100.64.0.11, and so on."""

    def __init__(self, layout: Layout) -> None:
        self._layout = layout
        topology = layout.site.topology
        relay_private, relay_public = _key_pair()
        relay_config = f"[Interface]\nPrivateKey={relay_private}\nListenPort=41641\n"
        for host in layout.hosts:
            private, public = _key_pair()
            relay_config += f"[Peer]\nPublicKey={public}\nAllowedIPs={self.address(host)}\n"
            config = (
                f"[Interface]\nPrivateKey={private}\nFwMark={MARK}\n"
                f"[Peer]\nPublicKey={relay_public}\nEndpoint={RELAY}:41641\nAllowedIPs=0.0.0.0/0\nPersistentKeepalive=25\n"
            )
            give(layout.site, host, "vpn.conf", config.encode())
        config_file = topology.directory / "relay.conf"
        config_file.write_text(relay_config)
        relay = layout.internet.new_public_device(RELAY)
        script = RELAY_SCRIPT.format(config=config_file)
        argv = [*inside(relay), "unshare", "--mount", "sh", "-ec", script]
        hosts.start(argv, f"{topology.cgroup}/relay", topology.directory / "relay.log")
        eventually(lambda: subprocess.check_output([*inside(relay), "nft", "list", "tables"]), "the relay is ready")

    def address(self, host: Host) -> str:
        return f"100.64.0.{10 + self._layout.hosts.index(host)}"

    def start(self, host: Host) -> None:
        self._layout.on(host, START.format(address=self.address(host)))

    def stop(self, host: Host) -> None:
        """Stop the program, which deletes the device."""
        self._layout.on(host, "systemctl stop vpn")

    def use_exit_node(self, host: Host, *, enabled: bool) -> None:
        """Send all traffic through the relay."""
        action = "add" if enabled else "delete"
        network.shell(
            self._layout.site.topology.namespace(host), f"ip route {action} default dev {DEVICE} table {TABLE}"
        )
