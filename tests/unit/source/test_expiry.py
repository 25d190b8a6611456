"""Code for mixed versions expires: each piece names the release that it serves, which must still be supported."""

from __future__ import annotations

import re

from steersman_common.cluster import versions
from steersman_installer.upgradecheck import downgrade, table
from tests.check.machine import source_files
from tests.support.releases import RELEASES, ROOT

ADVICE = f"delete these, because no release before {versions.PREVIOUS_RELEASE} may run beside this one"
MARKER = re.compile(rb"Serves (\d+\.\d+\.\d+)")


def has_expired(release):
    assert release in RELEASES, f"{release} is not a release"
    return versions.is_too_old(versions.Build.parse(release))


def test_no_check_serves_an_expired_release():
    checks = {check.name: check for check in table.CHECKS} | downgrade.CHECKS
    assert not [name for name, check in checks.items() if has_expired(check.serves)], ADVICE


def test_no_shim_serves_an_expired_release():
    expired = [
        f"{path}: {marker[0].decode()}"
        for path in source_files()
        for marker in MARKER.finditer((ROOT / path).read_bytes())
        if has_expired(marker[1].decode())
    ]
    assert not expired, ADVICE
