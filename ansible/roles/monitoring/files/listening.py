"""Prints the facts of a host that `steersman_monitoring.exposure` needs, as JSON, before any package is installed."""

from __future__ import annotations

import json
import socket
import subprocess
import sys
from pathlib import Path

GRAFANA_PORT = 3000
LISTENING = "0A"
REFUSED = 42
SEND_TO_LOOPBACK = f"""
import socket, sys
try:
    socket.socket(type=socket.SOCK_DGRAM).sendto(b"", ("127.0.0.1", 9))
except PermissionError:
    sys.exit({REFUSED})
"""


def grafana_sockets() -> list[str]:
    if not Path("/var/lib/grafana").exists():
        return []
    sockets = []
    for table, family in (("tcp", socket.AF_INET), ("tcp6", socket.AF_INET6)):
        path = Path("/proc/net", table)
        for row in map(str.split, path.read_text().splitlines()[1:] if path.exists() else ()):
            digits, port = row[1].split(":")
            if row[3] == LISTENING and int(port, 16) == GRAFANA_PORT:
                words = (int(digits[start : start + 8], 16) for start in range(0, len(digits), 8))
                address = socket.inet_ntop(family, b"".join(word.to_bytes(4, sys.byteorder) for word in words))
                sockets.append(f"[{address}]:{GRAFANA_PORT}" if ":" in address else f"{address}:{GRAFANA_PORT}")
    return sockets


def filters_addresses() -> bool:
    """Where systemd cannot enforce IPAddressDeny, it starts the service without it."""
    unit = ("systemd-run", "--quiet", "--wait", "--collect", "--property=IPAddressDeny=any")
    done = subprocess.run([*unit, sys.executable, "-Ic", SEND_TO_LOOPBACK], capture_output=True, check=False)
    return done.returncode == REFUSED


if __name__ == "__main__":
    addresses = subprocess.run(["hostname", "-I"], capture_output=True, text=True, check=True).stdout.split()
    facts = {"addresses": addresses, "grafana_sockets": grafana_sockets(), "filters_addresses": filters_addresses()}
    print(json.dumps(facts))
