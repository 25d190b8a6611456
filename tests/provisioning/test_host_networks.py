"""The real firewalld, ufw, NetworkManager and systemd-networkd on bare hosts.

The first host has firewalld and NetworkManager, like Fedora Server. The second has ufw and networkd, like Ubuntu.
IPv6-only hosts get their default route from router advertisements, which these network managers handle themselves.
"""

from __future__ import annotations

import json
import socket
import struct
import threading
from collections.abc import Iterator

import pytest

from steersman_common.network.ipfamilies import host_port
from steersman_lab import network
from steersman_lab.balancer import enter_network
from steersman_lab.registry_images import in_thread
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.commands import AWAIT_NETWORKD, STEER, WITHOUT_UDEV, everywhere, give, join, steer
from tests.provisioning.plays import RELEASE, ROOT, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
both_families = pytest.mark.parametrize("site", ["ipv4", "ipv6"], indirect=True)
HOSTS = (1, 1)  # both become control hosts
PACKAGES = ("firewalld", "network-manager", "ufw")
FEDORA = """
systemctl start dbus firewalld
systemctl restart NetworkManager  # if it started at boot, it still waits for udev
firewall-cmd --permanent --zone=home --add-port=1025-65535/tcp
firewall-cmd --permanent --zone=work --change-interface=eth0
firewall-cmd --reload
"""
UBUNTU = """
printf '[Match]\\nName=eth0\\n[Network]\\nAddress=%s\\n' $(ip -o address show eth0 scope global | awk '{print $4}') \\
  >/etc/systemd/network/10-uplink.network
printf '[Match]\\nName=!lo\\n[Network]\\nLinkLocalAddressing=no\\n' >/etc/systemd/network/99-all.network
systemctl mask --now NetworkManager NetworkManager-wait-online firewalld
systemctl start dbus systemd-networkd
ufw allow 22/tcp
ufw allow from 2001:8003:1234::/48 to any port 22 proto tcp
ufw --force enable
"""
EVEN = "2 members tolerate no more failures than 1: add another control host"
FILES = "/etc/NetworkManager/conf.d/steersman.conf /etc/systemd/network*/*steersman.*"
POD_NETWORK = "(ip -4 route; ip -6 route) | grep -E 'st-|proto 83'; ls /sys/class/net/st-br0/brif"
OUTSIDE = "2001:db8::1"  # behind the router
ROUTER_LIFETIME_S = 30
# Without a profile, NetworkManager would leave the interface, and its router advertisements, to the kernel.
PROFILE = """
nmcli connection add type ethernet ifname eth0 con-name uplink connection.zone work \\
  ipv4.method disabled ipv6.method auto ipv6.addresses {}/64
nmcli connection up uplink
"""


@pytest.fixture(scope="module")
def router(site: Site) -> Iterator[threading.Event]:
    """Make the switch the default router of IPv6-only hosts. While the event is set, it withdraws the route."""
    stop, withdrawn = threading.Event(), threading.Event()
    if site.topology.ip_family != "ipv6":
        yield withdrawn
        return
    network.shell(site.topology.switch, f"ip address add {OUTSIDE} dev lo; sysctl -q net.ipv6.conf.all.forwarding=1")

    def advertise() -> None:
        enter_network(site.topology.switch)
        with socket.socket(socket.AF_INET6, socket.SOCK_RAW, socket.IPPROTO_ICMPV6) as icmp:
            icmp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, 255)
            while not stop.wait(1):
                lifetime_s = 0 if withdrawn.is_set() else ROUTER_LIFETIME_S
                advertisement = struct.pack("!BBHBBHII", 134, 0, 0, 64, 0, lifetime_s, 0, 0)  # RFC 4861, section 4.2
                icmp.sendto(advertisement, ("ff02::1", 0, 0, socket.if_nametoindex("br0")))

    advertising = in_thread(advertise)
    yield withdrawn
    stop.set()
    advertising.result()


@pytest.fixture(scope="module")
def pods(site: Site, router: threading.Event) -> list[str]:
    """Install the cluster, and return the address of a pod on each host."""
    fedora, ubuntu = everywhere(site)
    site.unpack("package")
    for host, script in ((fedora, FEDORA), (ubuntu, UBUNTU)):
        site.on(host, f"set -e; {WITHOUT_UDEV}{script}")
    if site.topology.ip_family == "ipv6":
        site.on(fedora, f"set -e{PROFILE.format(fedora.address)}")
        await_advertised_routes(site)
    options = f"--ip-family {site.topology.ip_family} --registry-mirror docker.io={site.lab.mirror}"
    created = json.loads(site.on(fedora, f"{STEER} cluster init {options} -o json"))
    assert json.loads(site.on(ubuntu, join(site, created["joinControl"]["token"], "--control")))["warnings"] == [EVEN]
    for host in everywhere(site):
        container = {"name": "web", "image": "busybox", "command": ["httpd", "-f", "-h", "/etc"]}
        spec = {"nodeName": host.name, "terminationGracePeriodSeconds": 0, "containers": [container]}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": host.name}, "spec": spec}
        steer(site, f"apply -f {give(site, fedora, 'pod.json', json.dumps(pod).encode())}")
    steer(site, "wait pods --all --for=condition=Ready --timeout=120s")
    return [pod["status"]["podIP"] for pod in json.loads(steer(site, "get pods -o json"))["items"]]


def default_route(site: Site, host: Host) -> str:
    return site.on(host, "ip -6 route show default proto ra")


def await_advertised_routes(site: Site) -> None:
    eventually(lambda: all(default_route(site, host) for host in everywhere(site)), "the hosts have default routes")


def await_pod_traffic(site: Site, pods: list[str]) -> None:
    for host, address in zip(everywhere(site), reversed(pods), strict=True):
        fetch = f"exec {host.name} -- timeout 5 wget -qO- 'http://{host_port(address, 80)}/hosts' || true"
        eventually(lambda fetch=fetch: "localhost" in steer(site, fetch), f"{host.name} reaches the other pod", every=2)


@both_families
def test_the_ports_are_open_in_both_directions_also_after_a_reload(site: Site, pods: list[str]) -> None:
    fedora, ubuntu = everywhere(site)
    site.on(fedora, "firewall-cmd --reload")
    site.on(ubuntu, "ufw reload")
    assert 'port="7444"' in site.on(fedora, "firewall-cmd --zone=work --list-rich-rules")
    for source, target in ((fedora, ubuntu), (ubuntu, fedora)):
        for port in (6443, 7443, 7444, 7445):
            site.on(source, f"timeout 10 bash -c ': </dev/tcp/{target.address}/{port}'")
    await_pod_traffic(site, pods)


@pytest.mark.usefixtures("pods")
@both_families
def test_join_names_the_ports_that_are_closed_towards_the_new_host(site: Site) -> None:
    fedora, ubuntu = everywhere(site)
    steer(site, f"cluster transfer-leader {fedora.name}")
    token = json.loads(steer(site, "token create --control -o json"))["joinToken"]
    rules = "type filter hook prerouting priority 0; iif eth0 tcp dport 6443 drop; iif eth0 udp dport 8472 drop;"
    site.on(ubuntu, f"nft 'table inet cloud {{ chain incoming {{ {rules} }}; }}'")
    try:
        warnings = "\n".join(json.loads(site.on(ubuntu, join(site, token, "--control")))["warnings"])
    finally:
        site.on(ubuntu, "nft delete table inet cloud")
    assert f"{fedora.name} cannot connect to {ubuntu.at(6443)}, so" in warnings
    assert "the pod network does not reach the nodes with the pod ranges " in warnings


@pytest.mark.usefixtures("pods")
@both_families
def test_router_advertisements_are_accepted_while_forwarding_is_on(site: Site, router: threading.Event) -> None:
    if site.topology.ip_family != "ipv6":
        pytest.skip("the hosts have no IPv6")
    for restart in ("true", "systemctl try-restart NetworkManager systemd-networkd"):
        for host in everywhere(site):
            assert site.on(host, "cat /proc/sys/net/ipv6/conf/all/forwarding") == "1\n"
            site.on(host, restart)
        await_advertised_routes(site)
        router.set()
        try:
            eventually(lambda: not any(default_route(site, host) for host in everywhere(site)), "the routes are gone")
        finally:
            router.clear()
        await_advertised_routes(site)
        for host in everywhere(site):
            fetch = f"exec {host.name} -- timeout 5 wget 'http://[{OUTSIDE}]:1' 2>&1 || true"
            eventually(
                lambda fetch=fetch: "refused" in steer(site, fetch), "a pod gets an answer from outside", every=2
            )


@both_families
def test_pods_stay_connected_when_the_firewall_stops_and_starts(site: Site, pods: list[str]) -> None:
    for action in ("stop", "start"):
        site.on(everywhere(site)[0], f"systemctl {action} firewalld")
        await_pod_traffic(site, pods)


@pytest.mark.parametrize(
    ("index", "restart", "listing"),
    [
        (0, "systemctl restart NetworkManager; nm-online -sq", "nmcli device"),
        (1, f"systemctl restart systemd-networkd; {AWAIT_NETWORKD}", "networkctl"),
    ],
    ids=["NetworkManager", "networkd"],
)
@both_families
def test_a_restarted_network_manager_changes_nothing(
    site: Site, pods: list[str], index: int, restart: str, listing: str
) -> None:
    host = everywhere(site)[index]
    site.on(host, "systemctl kill --kill-who=main -s STOP steersman-node")  # the agent would repair the damage
    try:
        site.on(host, "ip route add blackhole 198.51.100.0/24 proto 83")  # as with --encrypt-pod-traffic
        before = site.on(host, POD_NETWORK)
        site.on(host, restart)
        assert site.on(host, POD_NETWORK) == before
        assert all("unmanaged" in line for line in site.on(host, f"{listing} | grep st-").splitlines())
    finally:
        site.on(host, "ip route flush 198.51.100.0/24")
        site.on(host, "systemctl kill --kill-who=main -s CONT steersman-node")
    await_pod_traffic(site, pods)


@both_families
def test_pods_are_connected_again_after_the_uplink_was_down(site: Site, pods: list[str]) -> None:
    site.on(everywhere(site)[1], "ip link set eth0 down; ip link set eth0 up")
    await_pod_traffic(site, pods)


@both_families
def test_an_upgrade_removes_the_clock_timer_and_configures_the_network_manager(site: Site, pods: list[str]) -> None:
    host = everywhere(site)[0]
    for unit in (ROOT / "installer/steersman_installer/files").glob("steersman-clock.*"):
        site.on(host, f"cp {give(site, host, unit.name, unit.read_bytes())} /etc/systemd/system")
    site.on(
        host, f"systemctl enable steersman-clock.timer; rm {FILES}; systemctl restart NetworkManager; nm-online -sq"
    )
    assert "unmanaged" not in site.on(host, "nmcli device | grep st-br0")
    repairs = "journalctl -u steersman-node | grep 'changed externally' || true"
    before = site.on(host, f"{POD_NETWORK}; {repairs}")
    steer(site, f"cluster upgrade {give(site, host, 'release.tar.gz', RELEASE.read_bytes())}")
    assert site.on(host, "find /etc/systemd -name 'steersman-clock*'") == ""
    assert "unmanaged" in site.on(host, "nmcli device | grep st-br0")
    await_pod_traffic(site, pods)
    assert site.on(host, f"{POD_NETWORK}; {repairs}") == before


@both_families
def test_without_our_files_networkd_changes_the_pod_network(site: Site, pods: list[str]) -> None:
    """This shows that the restart test can fail."""
    host = everywhere(site)[1]
    site.on(host, f"tar -cPf /root/saved.tar --remove-files {FILES}")
    site.on(host, "systemctl kill --kill-who=main -s STOP steersman-node")
    try:
        site.on(host, "ip route add blackhole 198.51.100.0/24 proto 83; systemctl restart systemd-networkd")
        remaining = "ip route show type blackhole; ls /sys/class/net/st-br0/brif"
        eventually(lambda: not site.on(host, remaining), "networkd has removed the route and detached the pods")
    finally:
        site.on(host, "tar -xPf /root/saved.tar")
        # After this damage, networkd's next start can fail with "No buffer space available".
        eventually(lambda: site.on(host, "systemctl restart systemd-networkd && echo done"), "a restart", every=3)
        site.on(host, "systemctl kill --kill-who=main -s CONT steersman-node")
    await_pod_traffic(site, pods)


@pytest.mark.usefixtures("pods")
@both_families
def test_uninstall_removes_the_rules_and_files(site: Site) -> None:
    fedora, ubuntu = everywhere(site)
    steer(site, "delete pods --all")
    for host, rules in ((ubuntu, "ufw status"), (fedora, "firewall-cmd --permanent --list-all-zones")):
        site.on(host, "steer cluster uninstall --force --yes")
        assert "7443" not in site.on(host, rules)
        assert site.on(host, f"ls {FILES} 2>/dev/null || true") == ""
