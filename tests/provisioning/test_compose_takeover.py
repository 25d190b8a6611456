"""A Compose project that 0.9.0 started is taken over with its data, and survives the cluster's rollback to 0.9.0.

The project is `examples/django`. Its nginx looks up `web` only when it starts, so it notices any address that changes.
"""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest

from tests.e2e.compose.comparison import write_archive
from tests.e2e.compose.exampleimages import EXAMPLE, stand_ins
from tests.provisioning.commands import STEER, await_output, give
from tests.provisioning.plays import Site
from tests.provisioning.upgrades.archives import ARCHIVE, released

pytestmark = [pytest.mark.release, pytest.mark.needs("history", "postgresql"), pytest.mark.timeout(2400)]
HOSTS = (1, 0)
# Serves 0.9.0: later releases have stable addresses and records of their own.
OLD = "0.9.0"
UP = "steer compose up --build --wait"
PRINTED_RESTART = re.compile(r"steer .*compose .*restart")


def test_a_project_keeps_its_orders_through_a_takeover_and_a_rollback_of_the_cluster(
    site: Site, tmp_path: Path
) -> None:
    (host,) = site.topology.controls
    curl = f"curl -fsSk -m 20 --noproxy '*' --resolve app.example.com:443:{host.address} https://app.example.com"

    def run(script: str) -> str:
        output = site.on(host, f"cd ~/shop && ({script}) 2>&1")
        print(f"$ {script}", output, sep="\n")
        return output

    def ship(release: int) -> str:
        return run(f"sed -i 's/Release [0-9]/Release {release}/' shop/urls.py && {UP}")

    def order(release: int, orders: int) -> None:
        assert run(f"{curl} -d item=tea").startswith(f"Release {release}: {orders} ordered")
        await_output(site, host, curl, f"{orders} shipped")

    site.unpack("old", archive=released(OLD) / ARCHIVE)
    site.unpack("package")
    write_archive(tmp_path / "images.tar", stand_ins())
    images = give(site, host, "images.tar", (tmp_path / "images.tar").read_bytes())
    site.on(host, "mount --mkdir -t tmpfs images /var/lib/containers")  # buildah cannot use the host's overlay root
    site.on(host, f'cp -r "$({STEER} lab examples)/{EXAMPLE.name}" ~/shop; echo DATABASE_PASSWORD=secret >~/shop/.env')
    override = {"services": {"worker": {"secrets": ["key"]}}, "secrets": {"key": {"file": "key.txt"}}}
    run(f"echo key >key.txt; echo '{json.dumps(override)}' >compose.override.yaml")
    run(f"/opt/old/bin/steer cluster init && steer image load {images}")
    ship(1)
    order(release=1, orders=1)

    run(f"{STEER} cluster upgrade")
    order(release=1, orders=2)
    assert "once" in ship(2).partition("Starting release")[0], (
        "`up` must first say that it replaces each container once"
    )
    order(release=2, orders=3)
    run("steer compose rollback")
    order(release=1, orders=4)
    ship(3)
    order(release=3, orders=5)

    (restart,) = set(PRINTED_RESTART.findall(run(f"{STEER} cluster upgrade --rollback")))
    assert site.on(host, "head -n 1 /opt/steersman/current/VERSION").strip() == OLD
    run(restart)
    await_output(site, host, curl, "Release 3: 5 ordered")
    order(release=3, orders=6)
    assert run("steer compose exec -T worker cat /run/secrets/key") == "key\n"
