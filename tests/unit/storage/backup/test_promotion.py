"""When the recovery of a node promotes a failover copy."""

from unittest.mock import Mock

import pytest

from steersman.v1 import cluster_pb2 as pb
from steersman_common.volumes import failover
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import Listing
from steersman_storage.backup.noderecovery import promotion
from steersman_storage.backup.noderecovery.repository import Sources
from steersman_storage.backup.noderecovery.survey import Claim, Group

COPY = failover.FailoverCopy("pvc", "/pvc", "epoch", 7, "2027-01-02T00:00:00Z", Lineage(("a", "b"), changed=True))
CLAIM = Claim("shop/db", {"metadata": {"name": "pvc", "annotations": {failover.NODE: "b", failover.EPOCH: "epoch"}}})
OTHER = Claim("shop/files", {"metadata": {"name": "other"}})
NO_SCHEDULE = Sources(problems={CLAIM.key: "no schedule"})


def backup(lineage, day, live_reason=""):
    saved = Mock(lineage=lineage, live_reason=live_reason)
    return Sources(Mock(manifest=Mock(time=f"2027-01-0{day}T00:00:00Z")), {CLAIM.key: saved})


async def decide(saved=NO_SCHEDULE, claims=(CLAIM,), copies=(COPY,), gaps=None, **request):
    listing = Listing([], gaps or {}, nodes=frozenset("ab"), failover_copies={"b": copies})
    repository = Mock(sources_for=Mock(return_value=saved))
    return await promotion.decide(Group(list(claims)), listing, repository, pb.RecoverNodeRequest(node="a", **request))


@pytest.mark.parametrize(
    ("saved", "is_promoted"),
    [
        (NO_SCHEDULE, True),
        (backup("a b", day=3), True),  # its date is wrong
        (backup("a b c", day=1), False),
        (backup("a b c", day=3, live_reason="no room"), True),
        (backup("", day=1), True),
        (backup("", day=3), False),
    ],
)
async def test_only_a_newer_consistent_backup_comes_first(saved, is_promoted):
    assert bool((await decide(saved)).promotion) == is_promoted


@pytest.mark.parametrize("request_", [{"start_empty": [CLAIM.key]}, {"named_backups": {"": "ID"}}])
async def test_the_flags_come_first(request_):
    assert await decide(**request_) == (None, {}, [])


async def test_an_unreachable_copy_blocks_the_claim_instead_of_costing_a_day():
    decision = await decide(backup("a", day=1), copies=(), gaps={"b": "it is off"})
    assert "cannot be searched (it is off)" in decision.problems[CLAIM.key]


async def test_a_copy_of_replaced_data_is_not_promoted():
    decision = await decide(copies=[failover.FailoverCopy("pvc", "/pvc", "earlier", 9, COPY.time)])
    assert decision.promotion is None
    assert "no complete failover copy" in decision.warnings[0]


async def test_mixed_moments_get_a_warning():
    assert "not from the same moment as shop/files" in (await decide(claims=(CLAIM, OTHER))).warnings[0]
