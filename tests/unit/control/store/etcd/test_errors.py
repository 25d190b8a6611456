"""The errors that clients get when etcd does not respond."""

from __future__ import annotations

from unittest.mock import AsyncMock, Mock

import pytest

from steersman_control.store.etcd.store import EtcdStore
from steersman_control.store.interface import NoLeaderError


async def test_a_timeout_is_explained() -> None:
    store = Mock(_fence_off=AsyncMock(side_effect=TimeoutError))
    with pytest.raises(NoLeaderError, match="etcd: no response"):
        await EtcdStore.barrier(store)
    with pytest.raises(NoLeaderError, match="the write may or may not have been applied"):
        await EtcdStore._resolve_outcome(store, Mock(), "nonce", 0, OSError("connection reset"))
