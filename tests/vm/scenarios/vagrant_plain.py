"""The scenario `vagrant` on a plain image. The machines install all packages and build the release themselves."""

from functools import partial

from tests.vm import box
from tests.vm.scenarios import vagrant
from tests.vm.workstation import DEBIAN_MIRROR, PYTHON_INDEX, Workstation

DRIVER = Workstation
MACHINE = partial(box.plain, DEBIAN_MIRROR, PYTHON_INDEX)


def up(host: Workstation) -> None:
    """`vagrant up` creates a working cluster with the workstation's mirrors."""
    vagrant.up(host, is_plain=True)


STEPS = tuple(up if step is vagrant.up else step for step in vagrant.STEPS)
