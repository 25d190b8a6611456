"""Commands that tests run on bare hosts."""

from __future__ import annotations

import json
import subprocess

from steersman_lab import hosts
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.plays import COMMAND_S, ROOT, Site

STEER = "/opt/package/bin/steer"
NODE_PORT = 30080
TRACES = (
    "ls -d /opt/steersman /etc/steersman/* /var/lib/steersman/[cn]* /usr/local/bin/steer* /etc/systemd/system/steersman*"
    " /root/.steersman/credentials/* 2>/dev/null; ip -o link | grep st-; nft list tables | grep steersman;"
    " ps -eo comm | grep -E 'python|envoy|containerd-shim'; grep ' /var/lib/steersman/' /proc/mounts; true"
)
WITHOUT_UDEV = "mount -o remount,bind,ro /sys"  # otherwise the network managers wait for udev
# networkd 252 can fail to take over the address that the lab has assigned. The address stays.
AWAIT_NETWORKD = "until networkctl | grep -E 'eth0.*(configured|failed)'; do sleep 0.2; done"


def everywhere(site: Site) -> tuple[Host, ...]:
    return (*site.topology.controls, *site.topology.workers)


def fails(site: Site, host: Host, script: str) -> str:
    """The error message of a script that must fail."""
    done = subprocess.run(site.lab.ssh(host, script), capture_output=True, text=True, timeout=COMMAND_S, check=False)
    assert done.returncode == 1, done.stdout + done.stderr
    assert "Traceback" not in done.stderr
    return done.stderr


def join(site: Site, token: str, *options: str, through: int = 0) -> str:
    server = site.topology.controls[through].address
    return f"echo {token} | {STEER} cluster join {server} {' '.join(options)} -o json"


def steer(site: Site, command: str) -> str:
    return site.on(site.topology.controls[0], f"steer {command}")


def await_output(site: Site, host: Host, script: str, text: str) -> None:
    def check() -> bool:
        output = site.on(host, f"({script}) 2>&1 || true")
        assert text in output, output
        return True

    eventually(check, f"{script} prints {text}", within=COMMAND_S, every=2)


def switch_off(site: Site, *victims: Host) -> None:
    for host in victims:
        hosts.kill(site.topology, host)


def switch_on(site: Site, host: Host) -> None:
    site.lab.boot(host)
    site.lab.wait(host)


def give(site: Site, host: Host, name: str, content: bytes) -> str:
    """Put a file on a host, and return its path there."""
    (site.topology.host_directory(host) / "opt" / name).write_bytes(content)
    return f"/opt/{name}"


def serve_guestbook(site: Site) -> None:
    """Deploy the guestbook with its playbook, and serve it at every node's NODE_PORT."""
    site.must_play("deploy-app.yml", app=str(ROOT / "examples" / "guestbook"))
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "outside"},
        "spec": {
            "type": "NodePort",
            "selector": {"tier": "frontend"},
            "ports": [{"port": 80, "targetPort": 8080, "nodePort": NODE_PORT}],
        },
    }
    file = site.home / "service.json"
    file.write_text(json.dumps(service))
    site.must_play("deploy-app.yml", app=str(file))
