"""A lab that was stopped for a long time starts with valid certificates."""

from __future__ import annotations

import datetime as dt
from pathlib import Path
from types import SimpleNamespace

import pytest

from steersman_lab import etcd, monitoring, pki, topology
from steersman_lab.topology import Topology
from steersman_node.controlplane import credentials


def test_certificates_that_nothing_else_renews_are_renewed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    clock = SimpleNamespace(now=lambda: now)
    monkeypatch.setattr(topology, "STATE_ROOT", tmp_path)
    for module in (pki, etcd, monitoring):
        monkeypatch.setattr(module, "SystemClock", lambda: clock)
    now = dt.datetime(2030, 1, 1, tzinfo=dt.UTC)
    lab = Topology("old", 1, 1, store="etcd", prometheus_port=9090)
    pki.create(lab)

    def renewed() -> list[bytes]:
        pki.renew_admin(lab)
        for host in lab.hosts:
            pki.renew_host(lab, host)
        return [path.read_bytes() for path in sorted(lab.directory.rglob("*.crt")) if path.name != "member.crt"]

    fresh = renewed()
    assert renewed() == fresh
    now += dt.timedelta(days=800)
    assert any(credentials.life(pem)[1] < now for pem in fresh)
    after = renewed()
    assert all(credentials.life(pem)[1] > now for pem in after)
