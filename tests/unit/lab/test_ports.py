from __future__ import annotations

import pytest

from steersman_lab import ports
from steersman_lab.topology import LabError, Topology


@pytest.fixture(autouse=True)
def cockpit_has_9090(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ports, "_bind_error", {9090: "Address already in use"}.get)


def test_a_new_lab_avoids_the_ports_of_labs_that_do_not_listen_yet() -> None:
    reserved = ports.reserved_by([Topology("first")])
    assert ports.of(ports.choose(Topology("second"), ports.FIELDS, reserved)) == {"grpc_port": 7453, "rest_port": 6453}


def test_ports_that_were_given_stay_and_are_not_chosen_again() -> None:
    chosen = ports.choose(Topology(grpc_port=9100, prometheus_port=9090), ["prometheus_port"], {})
    assert ports.of(chosen) == {"grpc_port": 9100, "rest_port": 6443, "prometheus_port": 9110}


def test_a_port_that_is_taken_is_refused_with_its_owner_and_its_option() -> None:
    with pytest.raises(LabError, match=r"6443 is in use by the lab 'first'.*--rest-port"):
        ports.check(Topology(), {6443: "first"})
    with pytest.raises(LabError, match=r"9090 is in use \(Address already in use\).*--prometheus-port"):
        ports.check(Topology(prometheus_port=9090), {})
