"""`--raw` says why a request failed."""

from unittest.mock import Mock

import click
import pytest

from steersman_cli.framework import rawrequest


def test_a_server_that_closes_the_connection_during_the_upload_is_reported(monkeypatch):
    """It is not like a closed standard output, about which `steer` says nothing."""
    connection = Mock(**{"endheaders.side_effect": BrokenPipeError(32, "Broken pipe")})
    monkeypatch.setattr("http.client.HTTPSConnection", Mock(return_value=connection))
    monkeypatch.setattr("steersman_common.transport.https.tls_context", Mock())
    with pytest.raises(click.ClickException, match="the request to https://localhost failed"):
        rawrequest.request(Mock(server="https://localhost", login=None), "POST", "/api", b"{}", 1)
