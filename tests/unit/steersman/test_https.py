"""The TLS settings for a cluster's REST port."""

import pytest

from steersman import _https
from steersman.config import ClusterConfig


def test_a_missing_ca_does_not_turn_off_verification() -> None:
    cluster = ClusterConfig(name="test", members=("127.0.0.1:1",), ca=None, certificate=None, key=None)

    with pytest.raises(TypeError, match="cafile"):
        _https.tls_context(cluster)
