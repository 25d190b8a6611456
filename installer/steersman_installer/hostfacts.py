"""The checks of a host before anything is changed on it. The playbooks run this file before Steersman is installed there.

It therefore uses only the standard library of Python 3.9, which Rocky Linux 9 has. This one script also replaces
Ansible's fact gathering and one task per check, each of which takes seconds on a slow machine.

usage: hostfacts.py REQUIREMENTS, where REQUIREMENTS is JSON with the fields of `Requirements`
"""

from __future__ import annotations

import json
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

ARP_WAIT_S = 0.5  # a local network answers within milliseconds
RELEASE_MIB = 640  # with its saved Python, and the archive that the playbooks copy beside it
PYTHONS = ("3.11", "3.12", "3.13", "3.14", "3.15")
# The addresses that the NAT of VirtualBox or QEMU gives to every machine. VirtualBox has a range for each adapter.
NAT_ADDRESS = re.compile(r"10\.0\.[2-9]\.15$|fd17:625c:f037:")
NETLINK_GENERIC = 16
NETLINK_CONTROL = 16  # the family that names the others
FOUNDING_COMMENT = "# The cluster is being created. The installer replaces this flag when the member is ready."


class Requirements(NamedTuple):
    """What the cluster needs from this host."""

    address: str
    cluster: str  # the cluster's name and identity
    now: float = 0.0  # the cluster's time, in seconds since 1970; 0: unknown
    ports: tuple[int, ...] = ()  # ports that must be free unless a member is installed
    packages: tuple[str, ...] = ()  # packages to report if they are missing
    etc: str = "/etc/steersman"
    data: str = "/var/lib/steersman"
    home: str = "/opt/steersman"
    kernel_min: str = "5.10"  # nftables verdict maps, overlayfs and VXLAN as the pod network uses them
    disk_min_mib: int = 1024  # for images, and for a log that must never run out of space
    clock_limit_s: int = 60  # a clock that is further behind soon rejects new certificates
    wants_wireguard: bool = False  # whether to look for it, which loads its module


def _read(path: str) -> str:
    try:
        return Path(path).read_text(encoding="utf-8").strip()
    except OSError:
        return ""


def _output(*command: str) -> str:
    """A program's output, or "" if it is not installed."""
    program = shutil.which(command[0], path=os.environ.get("PATH", os.defpath) + ":/usr/sbin:/sbin")
    return (
        subprocess.run([program, *command[1:]], capture_output=True, text=True, check=False).stdout if program else ""
    )


def interfaces() -> list[dict[str, str]] | None:
    """Every stable address with its interface's name and MAC; None while iproute2 is missing."""
    listing = _output("ip", "-json", "address")
    if not listing:
        return None
    return [
        {"name": link["ifname"], "mac": link.get("address", ""), "address": entry["local"]}
        for link in json.loads(listing)
        for entry in link["addr_info"]
        if entry["family"] == "inet" or (entry["scope"] == "global" and not entry.keys() & {"temporary", "deprecated"})
    ]


def default_routes(ipv6: bool) -> list[dict[str, Any]]:
    return list(json.loads(_output("ip", "-6" if ipv6 else "-4", "-json", "route", "show", "default") or "[]"))


def is_behind_nat(address: str, routes: list[dict[str, Any]]) -> bool:
    """Whether a hypervisor's NAT gave this address. An ordinary network with the same range has another gateway."""
    gateway = "fe80::2" if ":" in address else f"{address.rpartition('.')[0]}.2"
    return bool(NAT_ADDRESS.match(address)) and any(route.get("gateway") == gateway for route in routes)


def other_owner(address: str, links: list[dict[str, str]]) -> str:
    """The MAC of another machine that answers for this host's address (RFC 5227, section 2.1.1), or ""."""
    own_link = next((link for link in links if link["address"] == address), None)
    if (
        own_link is None
        or ":" in address
        or not re.fullmatch(r"(\w\w:){5}\w\w", own_link["mac"])
        or own_link["name"] == "lo"
    ):
        return ""
    mac, target = bytes.fromhex(own_link["mac"].replace(":", "")), socket.inet_aton(address)
    # A second interface on the same network answers too, even if it has no address.
    own_macs = {link.get("address") for link in json.loads(_output("ip", "-json", "link") or "[]")}
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(0x0806)) as wire:
        # A probe has no sender's address, so it changes no neighbour's tables.
        probe = struct.pack("!HHBBH6s4s6s4s", 1, 0x0800, 6, 4, 1, mac, bytes(4), bytes(6), target)
        deadline = time.monotonic() + ARP_WAIT_S
        try:
            wire.bind((own_link["name"], 0))
            wire.send(b"\xff" * 6 + mac + b"\x08\x06" + probe)
            while True:
                wire.settimeout(max(deadline - time.monotonic(), 0))  # with 0, frames that have arrived are still read
                frame = wire.recv(2048)
                sender = frame[22:28].hex(":")
                if frame[28:32] == target and sender not in own_macs:
                    return sender
        except OSError:  # the timeout, or an interface that is down
            return ""


def listening(ports: tuple[int, ...]) -> list[int]:
    """The TCP ports, of those given, on which a program listens."""
    rows = [line.split() for table in ("tcp", "tcp6") for line in _read(f"/proc/net/{table}").splitlines()[1:]]
    return sorted({int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == "0A"} & set(ports))


def has_wireguard() -> bool:
    """Whether the kernel has WireGuard. It loads the module when it is asked for the netlink family of that name."""
    name = struct.pack("=HH12s", 14, 2, b"wireguard")  # CTRL_ATTR_FAMILY_NAME
    request = struct.pack("=IHHIIBBH", 20 + len(name), NETLINK_CONTROL, 1, 0, 0, 3, 1, 0) + name  # CTRL_CMD_GETFAMILY
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_GENERIC) as channel:
        channel.send(request)
        return bool(struct.unpack_from("=IH", channel.recv(65536))[1] == NETLINK_CONTROL)  # otherwise it is an error


def missing_packages(packages: tuple[str, ...]) -> list[str]:
    """The packages that are neither installed nor provided by another: Docker's containerd.io provides containerd."""
    if not packages:
        return []
    lines = _output("dpkg-query", "-W", "-f=${db:Status-Status} ${Package}, ${Provides}\n").splitlines()
    lists = [line.removeprefix("installed ") for line in lines if line.startswith("installed ")]
    present = {entry.split()[0] for entries in lists for entry in entries.split(",") if entry.strip()}
    present = present or set(_output("rpm", "-qa", "--queryformat=[%{PROVIDES}\n]").split())
    return [name for name in packages if name not in present]


def pythons() -> list[str]:
    """The supported Python versions in /usr/bin, beginning with the system's default."""
    default = Path("/usr/bin/python3").resolve().name
    installed = [version for version in PYTHONS if Path(f"/usr/bin/python{version}").exists()]
    return sorted(installed, key=lambda version: f"python{version}" != default)


def _existing(path: Path) -> Path:
    return next(parent for parent in (path, *path.parents) if parent.exists())


def has_mount_flag(path: str, flag: int) -> bool:
    return bool(os.statvfs(_existing(Path(path))).f_flag & flag)


def free_mib(path: Path) -> int:
    """The free disk space where a directory is, or will be."""
    return shutil.disk_usage(_existing(path)).free >> 20


def _names(directory: Path) -> list[str]:
    """List a directory that may be absent. Other errors are raised, which `glob` and `exists` would hide."""
    try:
        return [entry.name for entry in directory.iterdir()]
    except (FileNotFoundError, NotADirectoryError):
        return []


def has_log(data: Path) -> bool:
    return any(name.startswith("snapshot-") for name in _names(data / "control/raft"))


def initial_cluster(etc: Path) -> str:
    """The members of the cluster that this host is creating, or "". Earlier releases kept the flag afterwards."""
    first_start = _read(f"{etc}/first-start")
    return first_start.partition("--initial-cluster=")[2] if first_start.startswith(FOUNDING_COMMENT) else ""


def was_member(etc: Path, data: Path) -> bool:
    """Whether this host is, was, or has begun to become a member of an existing cluster."""
    pki = _names(etc / "pki")
    is_configured = "first-start" in _names(etc) or "join-member.json" in pki
    return has_log(data) or "membership.json" in pki or (is_configured and not initial_cluster(etc))


def read(required: Requirements) -> dict[str, Any]:
    clock_off_s = round(time.time() - required.now) if required.now else 0
    links, releases = interfaces(), Path(required.home, "releases")
    etc, data = Path(required.etc), Path(required.data)
    member_unit = _read("/etc/systemd/system/steersman-control.service")
    has_member = Path("/etc/systemd/system/steersman-control.service").exists()
    written = (required.etc, required.data, required.home, "/etc/systemd/system", "/usr/local/bin")
    return {
        "addresses": links and [link["address"] for link in links if link["name"] != "lo"],
        "architecture": os.uname().machine,
        "clock_off_s": clock_off_s,
        "cluster": _read(f"{required.etc}/cluster"),
        "encrypts": "--encrypt-pod-traffic" in member_unit if has_member else Path("/sys/class/net/st-wg0").exists(),
        "free_mib": free_mib(data),
        "has_joined": (data / "node/identity.json").exists(),
        "has_log": has_log(data),
        "has_member": has_member,
        "has_systemd": Path("/run/systemd/system").is_dir(),
        "has_wireguard": required.wants_wireguard and has_wireguard(),
        "home_free_mib": free_mib(releases),
        "home_is_noexec": has_mount_flag(required.home, os.ST_NOEXEC),
        "initial_cluster": initial_cluster(etc) if has_log(data) else "",
        "is_32_bit": sys.maxsize < 2**32,
        "is_behind_nat": is_behind_nat(required.address, default_routes(":" in required.address)),
        "is_uninstalling": (etc / "uninstall.json").exists(),
        "kernel": os.uname().release,
        "missing": missing_packages(required.packages),
        "other_owner": other_owner(required.address, links or []),
        "pythons": pythons(),
        "read_only": [path for path in written if has_mount_flag(path, os.ST_RDONLY)],
        "release_mib": RELEASE_MIB,
        "releases": sorted(path.parent.name for path in releases.glob("*/VERSION")),
        "time": time.time(),
        "taken_ports": [] if has_member else listening(required.ports),
        "uses_dnf": Path("/etc/redhat-release").exists(),
        "version": _read(f"{required.home}/current/VERSION").partition("\n")[0],
        "was_member": was_member(etc, data),
    }


def _version(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)[:2]]


def judge(facts: dict[str, Any], required: Requirements) -> list[str]:
    """The reasons not to install on this host, each with its fix."""
    problems = []
    if not facts["has_systemd"]:
        problems.append("it does not run systemd: use another host, or `steer lab up` for a cluster on this machine")
    if facts["is_32_bit"] and facts["architecture"] in ("aarch64", "x86_64"):
        problems.append(
            f"it runs a 32-bit system on a 64-bit kernel ({facts['architecture']}), and Steersman needs a 64-bit "
            "system: install one, such as the 64-bit Raspberry Pi OS"
        )
    if _version(facts["kernel"]) < _version(required.kernel_min):
        problems.append(
            f"its kernel {facts['kernel']} is older than {required.kernel_min}: upgrade the kernel, and reboot"
        )
    if facts["addresses"] is not None and required.address not in facts["addresses"]:
        problems.append(
            f"none of its interfaces has the address {required.address}: use one of "
            f"{', '.join(facts['addresses']) or 'its own'}, because hosts cannot reach each other through NAT"
            + (
                ". If its address has changed, run `steer cluster reconnect --address NEW_ADDRESS`"
                if facts["cluster"]
                else ""
            )
        )
    if facts["other_owner"]:
        problems.append(
            f"the machine {facts['other_owner']} on its network also has the address {required.address}: change the "
            "address of one of them"
        )
    if abs(facts["clock_off_s"]) > required.clock_limit_s:
        problems.append(
            f"its clock is {abs(facts['clock_off_s'])} s {'ahead' if facts['clock_off_s'] > 0 else 'behind'}: set it "
            "(chronyc makestep, or timedatectl set-time), or certificates will be rejected"
        )
    problems += _judge_disks(facts, required)
    if facts["cluster"] and facts["cluster"] != required.cluster:
        problems.append(
            f"it belongs to the cluster {facts['cluster']}, and this one is {required.cluster}: remove it from that "
            "cluster first with `steer cluster uninstall` or drain-and-remove-node.yml, or use another host"
        )
    if facts["is_uninstalling"]:
        problems.append("an uninstall was interrupted on it: finish that with `steer cluster uninstall`")
    if facts["taken_ports"]:
        problems.append(
            f"another program listens on its port {' and '.join(map(str, facts['taken_ports']))}, possibly a lab or "
            "another Kubernetes: find it with `ss -ltnp` and stop it, or use another host"
        )
    return problems


def _judge_disks(facts: dict[str, Any], required: Requirements) -> list[str]:
    problems = [f"{path} is read-only: mount a writable file system there" for path in facts["read_only"]]
    if facts["home_is_noexec"]:
        problems.append(f"programs cannot run from {required.home}: mount its file system without the option noexec")
    for path, free, needed in (
        (required.data, facts["free_mib"], required.disk_min_mib),
        (required.home, facts["home_free_mib"], 0 if facts["releases"] else RELEASE_MIB),
    ):
        if free < needed:
            problems.append(f"only {free} MiB are free for {path}: at least {needed} MiB are required")
    return problems


def main(argument: str) -> None:
    # Before version 2.19, Ansible turns numbers into strings, and null into "".
    given = {name: value for name, value in json.loads(argument).items() if value not in (None, "")}
    types = {name: type(default) for name, default in Requirements._field_defaults.items()}
    required = Requirements(**{name: types.get(name, str)(value) for name, value in given.items()})
    facts = read(required)
    print()  # ends the last line that a login script has printed
    print(json.dumps({**facts, "problems": judge(facts, required)}))


if __name__ == "__main__":
    main(sys.argv[1])
