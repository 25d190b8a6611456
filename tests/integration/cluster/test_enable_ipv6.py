"""Only a cluster whose members all support IPv6 becomes dual stack."""

from __future__ import annotations

from pathlib import Path

import pytest

from control.member import peerversions
from control.ranges import dualstack
from steersman import ApiError
from tests.integration.served import InProcessCluster
from tests.support.patience import until


async def test_a_member_that_is_too_old_is_named(tmp_path: Path) -> None:
    async with InProcessCluster(tmp_path, 2) as cluster:
        member = cluster.members[0]
        await until(lambda: len(member.members.announced) == 2, "both members are known")
        await peerversions.require(member.parts.link, member.members, "control-1", dualstack.SINCE_VERSION)
        with pytest.raises(ApiError, match=r"member control-2 has version .*: upgrade it"):
            await peerversions.require(member.parts.link, member.members, "control-1", "99.0.0")
