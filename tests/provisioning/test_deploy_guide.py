"""The guide "Deploy a web application" works as written, on an empty server. pebble stands in for Let's Encrypt."""

from __future__ import annotations

import shlex
import subprocess
from pathlib import Path

import pytest

from steersman_lab.topology import SWITCH_ADDRESS
from tests.e2e.compose.comparison import write_archive
from tests.e2e.compose.exampleimages import EXAMPLE, stand_ins
from tests.provisioning.commands import STEER, give
from tests.provisioning.plays import COMMAND_S, Site
from tests.support.manual import DEPLOY_GUIDE, Block, blocks
from tests.support.reader import BLOCK_SCRIPT
from tests.world.pebble import pebble, write_server_files

pytestmark = [pytest.mark.release, pytest.mark.needs("postgresql"), pytest.mark.timeout(1200)]
HOSTS = (1, 0)
# The server has no internet. This `steer` gives a new cluster the test's CA, and the images that Docker Hub would have.
STEER_SCRIPT = """\
#!/bin/sh -e
[ "$1 $2" = "cluster init" ] || exec {steer} "$@"
{steer} "$@" --acme-directory {directory} --acme-ca-file /opt/acme-ca.crt
{steer} image load /opt/images.tar
"""
TERMINAL = "export PATH=/opt/reader:$PATH CURL_CA_BUNDLE=/opt/root.crt"


def follow(site: Site, block: Block) -> None:
    script = f"printf %s {shlex.quote(block.text)} >{block.argument}" if block.rule == "file" else block.text
    command = site.lab.ssh(site.topology.controls[0], shlex.join(["bash", "-c", BLOCK_SCRIPT.format(text=script)]))
    done = subprocess.run(command, capture_output=True, text=True, timeout=COMMAND_S, check=False)
    output = done.stderr + done.stdout
    print(block.place, script, output, sep="\n")
    assert done.returncode == (1 if block.rule == "fails" else 0), block.place
    assert block.rule == "file" or block.argument in output, block.place


def test_the_guide_shows_the_files_of_the_example() -> None:
    shown = {block.argument: block.text for block in blocks(DEPLOY_GUIDE) if block.rule == "file"}
    assert shown == {"compose.yaml": (EXAMPLE / "compose.yaml").read_text()}


def test_the_guide_goes_from_an_empty_server_to_https_and_a_rollback(site: Site, tmp_path: Path) -> None:
    host = site.topology.controls[0]
    site.unpack("package")
    site.on(host, "rm /opt/package/VERSION")  # now it is a virtual environment like pip's
    site.on(host, "mount --mkdir -t tmpfs images /var/lib/containers")  # buildah cannot use the host's overlay root
    server_pem, ca_file = write_server_files(tmp_path, SWITCH_ADDRESS)
    write_archive(tmp_path / "images.tar", stand_ins())
    options = {"listen": SWITCH_ADDRESS, "validate_at": (host.address, 80), "lifetime_s": 86400}
    with pebble(tmp_path, (server_pem, server_pem), command=lambda argv: site.lab.inside(*argv), **options) as ca:
        url = f"https://{SWITCH_ADDRESS}:{ca.management_port}/roots/0"
        give(site, host, "root.crt", site.run("curl", "--noproxy", "*", "--cacert", str(ca_file), url).stdout.encode())
        give(site, host, "acme-ca.crt", ca_file.read_bytes())
        give(site, host, "images.tar", (tmp_path / "images.tar").read_bytes())
        script = STEER_SCRIPT.format(steer=STEER, directory=f"https://{SWITCH_ADDRESS}:{ca.port}/dir")
        site.on(host, f"install -D {give(site, host, 'steer', script.encode())} /opt/reader/steer")
        site.on(host, f"echo '{TERMINAL}' >~/.terminal; echo {host.address} app.example.com >>/etc/hosts")
        for block in blocks(DEPLOY_GUIDE):
            if block.is_run or block.rule == "file":
                follow(site, block)
