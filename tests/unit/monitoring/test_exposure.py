"""Who can reach the servers of Ansible's monitoring host."""

from __future__ import annotations

import msgspec
import pytest

from steersman_monitoring.exposure import Exposure, ExposureError, Request, decide

PUBLIC, PRIVATE = "203.0.113.10", "10.0.0.10"
ON_A_LAN = Request(
    address=PRIVATE,
    client_address=PRIVATE,
    addresses=[PRIVATE],
    other_hosts=["10.0.0.11"],
    pod_ranges=["10.244.0.0/16"],
    grafana_sockets=[],
    filters_addresses=True,
    has_autoscaler_file=False,
    grafana_address="",
    clients=[],
    allow_clear_text=False,
)


def decided(**changes) -> Exposure:
    return decide(msgspec.structs.replace(ON_A_LAN, **changes))


def test_a_private_host_keeps_grafanas_address():
    exposure = decided(grafana_sockets=["[::]:3000"])
    assert (exposure.grafana_address, exposure.grafana_url) == (None, f"http://{PRIVATE}:3000")


@pytest.mark.parametrize(
    "public",
    [
        {"addresses": [PRIVATE, PUBLIC]},
        {"addresses": [PRIVATE, "2001:db8::1"]},
        {"client_address": PUBLIC},
        {"client_address": "monitoring.example.com"},
    ],
)
def test_any_public_address_keeps_grafana_on_loopback_unless_it_is_in_use(public):
    exposure = decided(**public, grafana_sockets=["127.0.0.1:3000"])
    assert (exposure.grafana_address, exposure.grafana_url) == ("127.0.0.1", None)
    with pytest.raises(ExposureError, match="Set monitoring_grafana_address"):
        decided(**public, grafana_sockets=["[::]:3000"])


@pytest.mark.parametrize(
    ("chosen", "local", "for_browsers"), [("0.0.0.0", "127.0.0.1", PUBLIC), (PRIVATE, PRIVATE, PRIVATE)]
)
def test_the_owners_address_is_used(chosen, local, for_browsers):
    exposure = decided(client_address=PUBLIC, grafana_sockets=["[::]:3000"], grafana_address=chosen)
    assert (exposure.grafana_local_url, exposure.grafana_url) == (f"http://{local}:3000", f"http://{for_browsers}:3000")


def test_a_name_is_no_address_for_grafana():
    with pytest.raises(ExposureError, match="no IP address"):
        decided(grafana_address="0.0.0.0 # everyone")


@pytest.mark.parametrize("public", [{"address": PUBLIC}, {"other_hosts": [PUBLIC]}])
def test_the_gateways_password_crosses_a_public_network_only_by_choice(public):
    with pytest.raises(ExposureError, match="steersman_allow_clear_text"):
        decided(**public)
    assert "0.0.0.0/0" in decided(**public, allow_clear_text=True).gateway_clients


def test_prometheus_stays_on_loopback_where_systemd_cannot_limit_its_clients():
    assert not decided().prometheus_is_local
    assert decided(filters_addresses=False).prometheus_is_local
    assert not decided(filters_addresses=False, clients=["0.0.0.0/0"]).prometheus_is_local


@pytest.mark.parametrize("wanted", [{"clients": ["10.0.0.0/24"]}, {"has_autoscaler_file": True}])
def test_a_limit_that_systemd_cannot_enforce_is_refused(wanted):
    with pytest.raises(ExposureError, match="cgroup v2"):
        decided(filters_addresses=False, **wanted)
