"""Steersman works in a Debian guest with systemd, cgroup v2 and AppArmor, whose only network is the test world.

- `installed`: `steer cluster init`, and then the pod, network, security and volume tests of `tests/e2e` against the
  installed units.
- `first_hour`: `./quickstart`, a logout and a reboot, beside Docker and ufw.
- `container`: `./quickstart` in a privileged Docker container, and its refusal in an ordinary container.
- `maintenance`: Package updates and the upgrade from Debian 12 to 13, with running applications.
- `firewall`: `nft flush ruleset` on Debian 13, and the agent's tables across a restart and an uninstall.
- `arm64`: An arm64 guest with 16 KiB pages and an x86-64 node, upgraded from the previous release.
- `vagrant`, `vagrant_plain`: `vagrant up` under libvirt, with a prepared image and with a plain one.

Disks are cached in build/vm. If Steersman needs a new Debian package, add it to `offered` in `tests/vm/reference.py`.
`python -m tests.vm` repeats single steps on a guest that keeps running.
"""

from __future__ import annotations

import pytest

from tests.vm.cache import locked
from tests.vm.scenario import NAMES, Scenario, needs_of

pytestmark = [pytest.mark.unbounded, pytest.mark.timeout(6 * 3600)]


@pytest.mark.parametrize("name", [pytest.param(name, marks=pytest.mark.needs(*needs_of(name))) for name in NAMES])
def test_every_step_passes(name: str) -> None:
    with locked("scenario"):  # the guests share their directory
        scenario = Scenario(name)
        try:
            for step in scenario.steps:
                scenario.run(step)
        finally:
            scenario.guest.destroy()
