"""Turns the lab's switch into its router, and describes the two processes of the uplink.

slirp4netns gives the switch a tap device, and forwards that device's traffic through ordinary sockets on the machine.
The switch masquerades its hosts behind that device. `steersman_lab.uplink.daemon` answers DNS queries and requests for registry
logins.
"""

from __future__ import annotations

import shutil
from typing import Final

from steersman._children import module_command
from steersman_cli.machine.invoker import LOGIN_VARIABLES, PROXY_VARIABLES, TRUST_VARIABLES, Invoker
from steersman_lab import network
from steersman_lab.topology import MACHINE_ADDRESS, UPLINK_NETWORK, Topology

DEVICE: Final = "uplink"
# Addresses that would lead to the machine itself, or to its link-local neighbours such as a cloud's metadata service.
FORBIDDEN: Final = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", str(UPLINK_NETWORK))
RULES: Final = f"""
table ip lab-uplink {{}}
delete table ip lab-uplink
table ip lab-uplink {{
    chain forward {{
        type filter hook forward priority filter; policy drop;
        iifname {DEVICE} accept
        oifname {DEVICE} ip daddr {MACHINE_ADDRESS} accept
        ip daddr {{ {", ".join(FORBIDDEN)} }} reject with icmp type admin-prohibited
        oifname {DEVICE} accept
    }}
    chain postrouting {{
        type nat hook postrouting priority srcnat;
        oifname {DEVICE} masquerade
    }}
}}
"""
# If br_netfilter is loaded, as with Docker, the rules above would also filter frames between hosts.
# ICMP redirects are off because the switch's routes to the pods are only for `steersman_lab.services`.
KERNEL_SETTINGS: Final = """
cd /proc/sys/net
[ ! -e bridge/bridge-nf-call-iptables ] || echo 0 >bridge/bridge-nf-call-iptables
echo 0 >ipv4/conf/all/send_redirects
echo 0 >ipv4/conf/br0/send_redirects
echo 1 >ipv4/ip_forward
"""


def configure(topology: Topology) -> None:
    """Enable forwarding and masquerading on the switch, and prepare the path of the daemon's socket. Raises LabError."""
    network.nft(topology.switch, RULES)
    network.shell(topology.switch, KERNEL_SETTINGS)
    topology.login_socket.parent.mkdir(exist_ok=True, mode=0o700)
    topology.login_socket.unlink(missing_ok=True)


def programs(topology: Topology, invoker: Invoker) -> dict[str, list[str]]:
    """The command lines of the uplink's processes, by name."""
    slirp = [
        # The sandbox unmounts everything in a copy of its mount namespace. Where mounts are shared, as under systemd,
        # that would propagate and unmount them on the machine, too.
        _path_of("unshare"),
        "--mount",
        "--propagation=private",
        _path_of("slirp4netns"),
        "--configure",
        f"--cidr={UPLINK_NETWORK}",
        "--disable-dns",
        "--enable-sandbox",
        "--enable-seccomp",
        "--netns-type=path",
        *(str(network.NETNS / topology.switch), DEVICE),
    ]
    daemon = module_command("steersman_lab.uplink.daemon", topology.name, str(invoker.uid), str(invoker.gid))
    return {"slirp4netns": slirp, "uplink": daemon}


def _path_of(program: str) -> str:
    """Resolve a program on this process's PATH. The uplink gets the user's PATH, which must not select root's programs."""
    return shutil.which(program) or program


def environment(invoker: Invoker) -> dict[str, str]:
    """The variables with which the daemon finds the user's registry logins."""
    return {"HOME": str(invoker.home), **invoker.select(*LOGIN_VARIABLES, *PROXY_VARIABLES, *TRUST_VARIABLES)}


def is_up(topology: Topology) -> bool:
    """Whether the switch has its default route, and the daemon listens."""
    return topology.login_socket.exists() and network.has_default_route(topology.switch)
