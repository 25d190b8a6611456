"""PersistentVolumes that the user writes for the directory of a deleted claim."""

from __future__ import annotations

import time

from steersman_common.volumes.trash import PERIOD, TRASHED
from tests.e2e.datahistories.contents import GONE
from tests.e2e.datahistories.copies import STORAGE_HOST
from tests.e2e.datahistories.history import History, action
from tests.e2e.datahistories.model import ERASURE_S
from tests.e2e.datahistories.steps import claims

PERIOD_S = 8  # long enough to create the volume on a busy machine


@action(0.7, "hand-made")
def reuse_trashed_directory(user: History) -> None:
    """The trash period then ends. The pod may be refused, but data that it has written must stay."""
    model = user.model
    directories = [
        key
        for key, volume in model.seen.volumes.items()
        if key in model.with_data()
        and user.is_reachable(key)
        and not (volume.is_image or volume.is_retained or volume.node == STORAGE_HOST)
    ]
    if not (key := user.choose(directories)):
        return
    volume = model.seen.volumes[key]
    user.cluster.stop(key)
    user.steer(f"annotate pv {volume.name} {PERIOD}={PERIOD_S}s --overwrite")
    model.give_up([volume], PERIOD_S - 1)  # the trash counts whole seconds
    expiry = time.monotonic() + PERIOD_S
    user.steer(f"delete {claims.named(key)}", {key: GONE})
    if time.monotonic() > expiry - PERIOD_S / 3 or all(c.name != volume.name for c in user.unclaimed(TRASHED)):
        return
    key = claims.create_by_hand(user, f"rescued-{model.steps}", volume)
    claims.fill(user, key)
    model.begin(f"the trash period of {volume.name} ends")
    user.cluster.stop(key)
    time.sleep(max(0, expiry + ERASURE_S - time.monotonic()))
    model.judge(0, {})
