"""A container's ulimits in its OCI spec."""

import pytest

from steersman_node.runtime.interface import ContainerKey, ContainerSpec, Image, Sandbox
from steersman_node.runtime.oci.spec import HostLimits, process
from steersman_node.runtime.oci.users import User


@pytest.mark.parametrize(
    ("ulimit", "expected"),
    [
        (("nofile", 10, 20), (10, 20)),
        (("nofile", 10, 9000), (10, 4096)),
        (("nproc", -1, -1), (500, 500)),
        (("core", 0, -1), (0, 2**64 - 1)),
    ],
)
def test_a_ulimit_never_exceeds_containerds_hard_limit(ulimit, expected):
    image, sandbox = Image("busybox", "", "", 0, command=("sh",)), Sandbox("uid", "", "", "", "")
    spec = ContainerSpec(ContainerKey("uid", "default", "web", "main"), image, sandbox, "web", "", ulimits=(ulimit,))
    host = HostLimits(open_files=4096, hard_limits=(("nproc", 500),))
    (limit,) = process(spec, User(uid=0, gid=0, groups=(), home="/"), host)["rlimits"]
    assert (limit["type"], limit["soft"], limit["hard"]) == (f"RLIMIT_{ulimit[0].upper()}", *expected)
