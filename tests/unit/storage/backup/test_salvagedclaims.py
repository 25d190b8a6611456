"""A backup of a salvaged claim lacks the same files, so the claim that gets it is marked too."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from steersman.document import annotations_of
from steersman_common.volumes.data import HELD, LACKS_FILES, SALVAGED_FROM
from steersman_storage.backup.salvaging import salvagedclaims
from tests.support.clusters import bootstrapped
from tests.unit.storage.backup.documents import annotated_claim

ACCEPTED = {SALVAGED_FROM: "damaged"}
WAITING = ACCEPTED | {HELD: LACKS_FILES}


@pytest.mark.parametrize(
    ("saved", "name", "before", "after"),
    [
        pytest.param({}, "data", WAITING, {}, id="a whole copy"),
        pytest.param({}, "data", ACCEPTED | {HELD: "other"}, {HELD: "other"}, id="a whole copy and another hold"),
        pytest.param(WAITING, "data", {}, WAITING, id="the loss was never accepted"),
        pytest.param(ACCEPTED, "data", {}, ACCEPTED, id="accepted before the backup"),
        pytest.param(WAITING, "data", ACCEPTED, ACCEPTED, id="accepted after the backup"),
        pytest.param(WAITING, "second", {}, ACCEPTED, id="a second claim"),
    ],
)
async def test_a_claim_is_marked_like_the_copy_that_it_gets(saved, name, before, after) -> None:
    client, warn = await bootstrapped({}), Mock()
    metadata = (await client.create(annotated_claim(name, before)))["metadata"]
    volume = {
        "metadata": {"name": "pv"},
        "spec": {"claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")}},
    }
    backup = Mock(objects=[annotated_claim("data", saved)])
    await salvagedclaims.follow_copy(client, volume, backup, Mock(claim="default/data"), warn)
    annotations = annotations_of(await client.get("persistentvolumeclaims", name, "default"))
    assert {key: annotations[key] for key in annotations.keys() & WAITING.keys()} == after
    assert ["lacks files" in call.args[0] for call in warn.call_args_list] == ([True] if saved else [])
