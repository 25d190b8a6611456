"""Which claims a live copy holds, and which hold a later copy ends."""

from __future__ import annotations

import msgspec
import pytest

from steersman.document import annotations_of
from steersman_common.backups.results import ACCEPT_LIVE
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD
from steersman_storage.backup.contents import livecopies
from steersman_storage.backup.saving.monitoring import BoundClaims
from tests.support.clusters import bootstrapped
from tests.unit.storage.backup.documents import annotated_claim, provisioned, source_of

CONSISTENT = source_of(provisioned()).saved
LIVE = msgspec.structs.replace(CONSISTENT, live_reason="no space")
ACCEPTED = msgspec.structs.replace(LIVE, live_accepted=True)


@pytest.mark.parametrize(
    ("saved", "before", "hold"),
    [
        pytest.param(LIVE, {}, FROM_LIVE_COPY, id="a live copy"),
        pytest.param(ACCEPTED, {}, None, id="accepted before the backup"),
        pytest.param(LIVE, {ACCEPT_LIVE: "true"}, None, id="accepted since"),
        pytest.param(LIVE, {HELD: FROM_LIVE_COPY}, FROM_LIVE_COPY, id="another live copy"),
        pytest.param(CONSISTENT, {HELD: FROM_LIVE_COPY}, None, id="a consistent copy replaces it"),
        pytest.param(CONSISTENT, {HELD: "another reason"}, "another reason", id="another hold"),
    ],
)
async def test_the_hold_follows_the_copy(saved, before, hold) -> None:
    client = await bootstrapped({})
    metadata = (await client.create(annotated_claim("data", before)))["metadata"]
    volume = provisioned(claimRef={key: metadata[key] for key in ("namespace", "name", "uid")})
    await livecopies.hold(client, volume, saved)
    await livecopies.end_earlier_hold(client, volume, saved)
    assert annotations_of(await client.get("persistentvolumeclaims", "data", "default")).get(HELD) == hold


@pytest.mark.parametrize(("annotations", "expected"), [({HELD: FROM_LIVE_COPY}, True), ({HELD: "other"}, False)])
def test_the_backup_of_a_held_live_copy_is_live_too(annotations, expected) -> None:
    held = annotated_claim("data", annotations)
    held["metadata"]["uid"] = "u1"
    claims = BoundClaims([held, provisioned(claimRef={"uid": "u1"})])
    assert claims.with_earlier_tear(CONSISTENT).may_be_torn == expected
