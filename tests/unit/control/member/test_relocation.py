"""Which addresses a member's certificate has after its host's address has changed."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from steersman import _interfaces
from steersman.clock import SystemClock
from steersman_common.cluster.relocation import Location
from steersman_control.ca import files
from steersman_control.ca.certificates import server_names
from steersman_control.member.relocation import drop_former_addresses

OLD = "192.0.2.5"
NEW = "192.0.2.6"
EXTRA = "198.51.100.1"


@pytest.mark.parametrize(
    ("flag", "addresses", "settings", "api_address", "is_kept"),
    [
        pytest.param(OLD, [NEW], "{}", "", False, id="the host has moved"),
        pytest.param(NEW, [NEW], "{}", "", False, id="the flag has changed"),
        pytest.param(NEW, [NEW, OLD], "{}", "", True, id="the host has both"),
        pytest.param(OLD, [], "{}", "", True, id="the cable is unplugged"),
        pytest.param(OLD, [NEW], f'{{"tlsSans": ["{OLD}"]}}', "", True, id="it is a --tls-san"),
        pytest.param(OLD, [NEW], "{}", OLD, True, id="it is the --api-address"),
    ],
)
def test_a_former_address_leaves_the_certificate(
    tmp_path, monkeypatch, flag, addresses, settings, api_address, is_kept
):
    def assign(*ips):
        own = [_interfaces.HostAddress(ip, "eth0", "192.0.2.0/24", True, True) for ip in ips]
        monkeypatch.setattr(_interfaces, "read", lambda: own)

    pki = files.PkiFolder(tmp_path)
    files.create_ca(tmp_path, SystemClock())
    files.create_member(tmp_path, tmp_path, "one", [OLD, EXTRA], SystemClock())
    pki.join_settings(control=True).write_text(settings)
    assign(OLD)
    Location(tmp_path, OLD).save()
    assign(*addresses)
    config = SimpleNamespace(pki_dir=tmp_path, name="one", api_address=api_address)

    drop_former_addresses(Location(tmp_path, flag), config, SystemClock())

    names = server_names(pki.certificate.read_bytes())
    assert (OLD in names) == is_kept
    assert EXTRA in names
    assert is_kept or NEW in names, "a host that returns to its first address must get it back"
