"""Without --overwrite, a restore replaces only the copy that its own interrupted run left on a node."""

from unittest.mock import AsyncMock, Mock

import pytest

from steersman_common.volumes.listing import MISSING, ORPHANED, Listing, Volume
from steersman_common.volumes.local import COPIED_TO
from steersman_storage.backup import claimrestore

MARKED = {claimrestore.RESTORED_TO: "n2"}


@pytest.mark.parametrize(
    ("annotations", "status", "path", "uid", "expected"),
    [
        (MARKED, ORPHANED, "/v", "", True),
        ({}, ORPHANED, "/v", "", False),
        ({claimrestore.RESTORED_TO: "n3"}, ORPHANED, "/v", "", False),
        (MARKED | {COPIED_TO: "n2/move"}, ORPHANED, "/v", "", False),
        (MARKED, ORPHANED, "/v", "once-in-use", False),
        (MARKED, ORPHANED, "/other", "", False),
        (MARKED, "Bound", "/v", "", False),
    ],
)
async def test_own_copy(monkeypatch, annotations, status, path, uid, expected):
    on_node = Listing([Volume("v", status, "n2", path, document={"uid": uid})], {})
    monkeypatch.setattr(claimrestore, "list_volumes", AsyncMock(return_value=on_node))
    volume = Volume("v", MISSING, "n1", "/v", document={"metadata": {"annotations": annotations}})
    assert await claimrestore.VolumeRestorer(Mock(), Mock(), Mock())._has_own_copy(volume, "n2") == expected
