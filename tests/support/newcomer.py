"""A new user who follows the README from top to bottom in a fresh clone, then the tutorial and the guide to Ingresses.

Each page meets what the earlier ones have left behind. The guide comes before the tutorial's clean-up.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from pathlib import Path

from steersman_installer import hostfacts
from tests.e2e.hosts.workstation import USER, Workstation
from tests.e2e.monitored.programs import default_images
from tests.installation.trial import copy_checkout
from tests.support.manual import INGRESS_GUIDE, README, TUTORIAL, Block, blocks
from tests.support.reader import Reader
from tests.vm import mirror
from tests.world import NGINX_PAGE, names

PACKAGES = ("pytest", "kubernetes")  # what the README installs besides Steersman
CLEAN_UP = "9. Clean up"
# Debian's Python has no ensurepip until python3-venv is installed, which the quick start does not do.
HIDE_ENSUREPIP = "for path in /usr/lib/python3*/ensurepip; do [ ! -d $path ] || mount -n -t tmpfs none $path; done"
SERVICE_URL = "http://{.status.loadBalancer.ingress[0].ip}:{.spec.ports[0].port}/"
# What the reader looks at after the block that has this text: the commands, and what they must print in the end.
OUTCOMES = {
    "steer get service nginx": (f"curl -m 5 $(steer get service nginx -o jsonpath='{SERVICE_URL}')", NGINX_PAGE),
    "steer get hpa shop": ("steer get hpa shop -o jsonpath='{.status.desiredReplicas} replicas'", "3 replicas"),
    # Another nginx on port 80 would show the same page, but it would show it for every host.
    "curl --resolve web.example:80": (
        "curl -m 5 -H 'Host: other.example' -w 'status %{http_code}' $ADDRESS",
        "status 404",
    ),
}


def arrive(station: Workstation, host_pythons: Iterable[str] = ()) -> Reader:
    """Return a reader who stands in a fresh clone, with only the system's programs on the PATH.

    The world's package index also has the wheels for hosts with the Python versions `host_pythons`.
    """
    index = mirror.python_index(hostfacts.pythons()[0], PACKAGES, hosts=host_pythons)
    station.world.publish(names.PYTHON_INDEX, index)
    station.world.run("sh", "-c", "cat >/etc/pip.conf", input=mirror.CLIENT_FILES["etc/pip.conf"])
    station.world.run("sh", "-ec", HIDE_ENSUREPIP)
    ansible = Path(shutil.which("ansible-playbook") or "").parent
    reader = Reader(station, f"/usr/bin:/bin:{ansible}", clone="my projects/steersman")
    copy_checkout(reader.clone)
    station.world.run("chown", "-R", f"{USER}:", station.home)
    reader.open_terminal()
    return reader


def publish_monitoring_images(station: Workstation) -> None:
    for name, image in default_images().items():
        station.world.images.add(name, image)


def journey() -> list[Block]:
    """Return the blocks in the reader's order, each followed by the look at its outcome."""
    tutorial = blocks(TUTORIAL)
    clean_up = [block.heading for block in tutorial].index(CLEAN_UP)
    steps = []
    seen = set()
    for block in (*blocks(README), *tutorial[:clean_up], *blocks(INGRESS_GUIDE), *tutorial[clean_up:]):
        steps.append(block)
        for text, (commands, output) in OUTCOMES.items():
            if text in block.text:
                steps.append(Block(f"after {block.place}", block.heading, "sh", commands, "until", output))
                seen.add(text)
    assert seen == OUTCOMES.keys(), f"no block has these commands any more: {OUTCOMES.keys() - seen}"
    return steps
