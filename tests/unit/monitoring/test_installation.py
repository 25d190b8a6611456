"""`steer monitoring install` checks Grafana's data source."""

from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from monitoring import installation
from monitoring.installation import Part, Status


@pytest.mark.parametrize(("codes", "ready"), [([400, 200], True), ([401], True), ([404, 404], False)])
async def test_a_broken_data_source_fails_and_a_rejected_password_is_tried_once(monkeypatch, codes, ready):
    replies = ((code, "Plugin not registered") for code in codes)
    monkeypatch.setattr(installation, "_data_source_health", lambda *_: next(replies, (500, "one request too many")))
    monkeypatch.setattr(installation, "DATA_SOURCE_ATTEMPTS", 2)
    monkeypatch.setattr(installation, "POLL_S", 0)
    client = SimpleNamespace(port_forward=lambda *_: nullcontext(0))
    status = await installation.check_data_source(client, Status((Part("grafana", ready=True),), "", "secret"), print)
    assert status.parts[0].ready == ready
    assert ("Plugin not registered" in status.lines()[0]) != ready
