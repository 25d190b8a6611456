from __future__ import annotations

from base64 import b64encode

import pytest

from steersman.types import Secret
from steersman_node.envoy.basicauth import credentials, stored_password
from steersman_node.envoy.passwords import matches


@pytest.mark.parametrize(
    "written",
    [
        "$apr1$saltsalt$LrttParrLPdxvgutaSXWJ0",  # openssl passwd -apr1 -salt saltsalt secret
        "{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=",
        "$6$saltsalt$TVLlQcbpFVof5W3Yz4DTP6gRstiNuHwwTt6GLc1E5n0U0aDehy0S5knV8wiOQSpT0Y77vwPZN.Pq.H91p5hVO1",
    ],
)
def test_passwords_as_they_are_kept(written):
    assert not matches("guess", written)
    assert matches("secret", written)


def test_users_of_a_secret():
    file = Secret(data={"auth": b64encode(b"ann:x\nbob:y\n").decode()})
    assert [stored_password(file, user, by_user=False) for user in ("ann", "bob", "eve")] == ["x", "y", ""]
    assert stored_password(Secret(data={"ann": b64encode(b"z").decode()}), "ann", by_user=True) == "z"


def test_a_user_who_is_commented_out_has_no_password():
    file = Secret(data={"auth": b64encode(b"#bob:y\n").decode()})
    assert [stored_password(file, user, by_user=False) for user in ("bob", "#bob")] == ["", ""]


def test_credentials():
    assert credentials("Basic " + b64encode(b"ann:a:b").decode()) == ("ann", "a:b")
    assert credentials("Bearer x") is None
