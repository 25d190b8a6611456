"""./quickstart in a container on the reference host, with the dev container's options but without its volume."""

from __future__ import annotations

import json
import shlex
from pathlib import Path

from steersman_lab.drill.applications import BUSYBOX
from tests.vm import mirror, reference
from tests.vm.cache import ROOT, cached, run
from tests.vm.guest import CLONE, Guest, wait_for
from tests.vm.scenarios.first_hour import LAB_SIZE, NOTE
from tests.world import names

MACHINE = reference.MACHINE
OPTIONS = shlex.join(json.loads((ROOT / ".devcontainer" / "devcontainer.json").read_text())["runArgs"])
WORLD_CA = "/usr/local/share/ca-certificates"  # trusted once ./quickstart has installed ca-certificates
RUN = f"sudo docker run --volume {CLONE}:{CLONE} --workdir {CLONE}"
INSIDE = "sudo docker exec --interactive dev"
STEER = f"{INSIDE} .venv/bin/steer"
RESERVED_CLASS = """\
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {name: reserved}
provisioner: steersman.io/local
parameters: {size: reserved}
volumeBindingMode: WaitForFirstConsumer
---
"""


def image(guest: Guest) -> None:
    """Docker has an image of Debian 13 with Python."""
    source = f"deb [trusted=yes] http://{names.DEBIAN_MIRROR}/ ./"
    excluded = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("doc", "locale", "man")]
    options = ("--variant=apt", "--include=python3", "--dpkgopt=force-unsafe-io", *excluded)
    hook = f"--customize-hook=echo '{source}' >$1/etc/apt/sources.list"

    def build(directory: Path) -> None:
        run("mmdebstrap", *options, hook, MACHINE.suite, directory / "root.tar", mirror.upstream())

    guest.world.publish(names.LAN_HOST, cached("container", build, options, hook))
    guest.run(f"curl -fsS http://{names.LAN_HOST}/root.tar | sudo docker import - debian")


def unprivileged(guest: Guest) -> None:
    """Without --privileged, ./quickstart changes nothing and names what works."""
    refusal = guest.run(f"! {RUN} --name plain debian ./quickstart 2>&1")
    assert "--privileged" in refusal
    assert "./check lint commit" in refusal
    assert "/usr" not in guest.run("sudo docker diff plain && sudo docker rm plain")


def quickstart(guest: Guest) -> None:
    """The guestbook runs on an overlay root, in a cgroup namespace whose root has processes."""
    guest.run(f"{RUN} --volume {WORLD_CA}:{WORLD_CA}:ro --name dev --detach {OPTIONS} debian sleep infinity")
    assert guest.run(f"{INSIDE} sh -c 'cat /proc/1/cgroup; stat -fc %T /var/lib'").split() == ["0::/", "overlayfs"]
    assert "* signed by quickstart" in guest.run(f"{INSIDE} ./quickstart {LAB_SIZE}")
    guest.run(f"{STEER} delete --wait=false -f examples/guestbook/")


def volume(guest: Guest) -> None:
    """A pod gets its memory limit, and a volume on a loop device that is newer than the container."""
    manifest = RESERVED_CLASS + Path(__file__).with_name("first_hour.yaml").read_text()
    manifest = manifest.replace("  accessModes:", "  storageClassName: reserved\n  accessModes:")
    guest.run(f"{STEER} apply -f -", stdin=manifest.replace("image: busybox", f"image: {BUSYBOX}").encode())
    guest.run(f"{STEER} rollout status deploy/notes --timeout 15m")
    script = f"echo {NOTE} >/notes/today; cat /sys/fs/cgroup/memory.max; grep /notes /proc/mounts"
    assert guest.run(f"{STEER} exec deploy/notes -- sh -c '{script}'").startswith(f"{64 << 20}\n/dev/loop")


def restart(guest: Guest) -> None:
    """After a restart of the container, the lab resumes with its data."""
    guest.run("sudo docker restart dev")
    guest.run(f"{STEER} lab up")
    assert wait_for(lambda: guest.run(f"{STEER} exec deploy/notes -- cat /notes/today", check=False), "it runs") == NOTE


def remove(guest: Guest) -> None:
    """Removing the container with its running lab leaves no loop device on the host."""
    guest.run("sudo docker rm --force dev")
    wait_for(lambda: not guest.run("sudo losetup --all"), "the loop devices are freed")


STEPS = (image, unprivileged, quickstart, volume, restart, remove)
