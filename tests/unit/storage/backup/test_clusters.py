"""Whose backups a prune may delete."""

from __future__ import annotations

import pytest

from steersman_storage.backup.pruning.clusters import Cluster, Wanted, choose
from steersman_storage.backup.repository.restic import BackupError

PROD = Cluster("prod", "1")
SAME_NAME = Cluster("prod", "2")
REHEARSAL = Cluster("staging", "1")
UNREADABLE = Cluster("prod", "")
ALL = {PROD, SAME_NAME, REHEARSAL, UNREADABLE}


@pytest.mark.parametrize(
    ("present", "wanted", "chosen"),
    [
        (ALL, Wanted(PROD), {PROD}),
        (set(), Wanted(PROD), set()),
        ({PROD, UNREADABLE}, Wanted(None), {PROD, UNREADABLE}),
        (ALL, Wanted(PROD, ["staging"]), {REHEARSAL}),
        (ALL, Wanted(None, ["prod/2", "prod/unknown"]), {SAME_NAME, UNREADABLE}),
    ],
)
def test_only_the_own_or_the_named_clusters_are_pruned(present, wanted, chosen):
    assert choose(present, wanted) == chosen


@pytest.mark.parametrize(
    ("present", "wanted", "message"),
    [
        ({SAME_NAME}, Wanted(PROD), "no backup of this cluster, prod/1.*--of-cluster: prod/2"),
        ({REHEARSAL}, Wanted(PROD), "no backup of this cluster"),
        ({UNREADABLE}, Wanted(PROD), "no backup of this cluster"),
        ({PROD, SAME_NAME}, Wanted(None), "backups of several"),
        ({PROD, REHEARSAL}, Wanted(None), "backups of several"),
        (ALL, Wanted(PROD, ["prod"]), "several clusters have the name"),
        (ALL, Wanted(PROD, ["staging", "typo"]), 'no backup of a cluster "typo"'),
    ],
)
def test_a_prune_that_would_have_to_guess_fails(present, wanted, message):
    with pytest.raises(BackupError, match=message):
        choose(present, wanted)
