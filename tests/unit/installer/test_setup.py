"""What `init` and `join` decide before they change the host."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_cli.machine.jointokens import JoinToken
from steersman_control.ca.files import PkiFolder
from steersman_installer import bootstrap, member, preflight, reachability, setup, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout
from steersman_installer.settings import Settings
from steersman_installer.setup import Options, Plan

CA_HASH = f"sha256:{'ab' * 32}"
LINKS = [
    {"name": "docker0", "address": "172.17.0.1"},
    {"name": "eth0", "address": "192.0.2.11"},
    {"name": "wlan0", "address": "198.51.100.7"},
]


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(Layout(*(tmp_path / name for name in ("opt", "etc", "data")), units=tmp_path, run=tmp_path / "run"))


def plan(host: Host, shared: Settings | None = None, servers: tuple[str, ...] = (), **options) -> Plan:
    given = Options(**{"name": "one", "address": "192.0.2.11"} | options)
    return setup.make_plan(host, given, shared or Settings("c 1"), list(servers), CA_HASH, control=True)


def test_joining_hosts_inherit_the_clusters_flags_but_not_the_first_hosts_own(host: Host) -> None:
    node_flags = Flags.of(registry_mirror="docker.io=http://mirror", node_label="disk=ssd", provider_id="x://1")
    first = plan(host, control_flags=Flags.of(profile="hardened", service_cidr="10.97.0.0/16"), node_flags=node_flags)
    second = plan(host, first.settings, ("192.0.2.11:7443",), name="two", address="192.0.2.12")
    assert second.member.values("--raft-listen") == ["192.0.2.12:7444"]
    assert (second.member.get("--profile"), second.member.values("--service-cidr")) == ("hardened", ["10.97.0.0/16"])
    assert second.agent.names & node_flags.names == {"--registry-mirror"}
    with pytest.raises(InstallError, match="--service-cidr cannot be changed"):
        plan(host, first.settings, ("192.0.2.11:7443",), control_flags=Flags.of(service_cidr="10.98.0.0/16"))


@pytest.mark.parametrize(
    ("stored", "inherited"),
    [
        ("--kubelet-listen=10.0.0.11:10251", "--kubelet-listen=192.0.2.12:10251"),
        ("--kubelet-listen=one.example:10250", "--kubelet-listen=192.0.2.12:10250"),
        ("--kubelet-listen=", "--kubelet-listen="),
        ("--kubelet-listen=[::]:10251", "--kubelet-listen=[::]:10251"),
        ("--metrics-listen=127.0.0.1:9000", "--metrics-listen=127.0.0.1:9000"),
        ("--metrics-listen=192.0.2.11:9000", "--metrics-listen=192.0.2.12:9000"),
        ("--metrics-listen=10.0.0.11:9000", ""),
    ],
)
def test_a_joining_host_listens_at_its_own_address(host: Host, stored: str, inherited: str) -> None:
    shared = Settings("c 1", ["--grpc-listen=10.0.0.11:7443", "--bootstrap-listen=10.0.0.11:7445"], [stored])
    second = plan(host, shared, ("192.0.2.11:7443",), address="192.0.2.12")
    assert " ".join(word for word in second.agent.words if "-listen" in word) == inherited
    assert "10.0.0.11" not in " ".join(second.member.words)


@pytest.mark.parametrize(("mode", "address"), [("ipv4", "192.0.2.12"), ("dual", "192.0.2.12"), ("ipv6", "2001:db8::2")])
def test_a_restore_chooses_an_address_of_the_saved_clusters_family(
    host: Host, monkeypatch: pytest.MonkeyPatch, mode: str, address: str
) -> None:
    saved = plan(host, address=address, control_flags=Flags.of(ip_family=mode)).settings
    monkeypatch.setattr(preflight, "default_address", lambda _, family: family.first(("192.0.2.12", "2001:db8::2")))
    assert plan(host, saved, address="").address == address


def test_nodes_are_not_given_the_members_flags(host: Host) -> None:
    host.layout.pki.mkdir(parents=True)
    plan(host, control_flags=Flags.of(oidc_client_id="private")).settings.write(host, owner="")
    assert "private" not in PkiFolder(host.layout.pki).join_settings(control=False).read_text()
    assert "--oidc-client-id=private" in Settings.read(host).control_flags


def test_a_second_run_keeps_the_flags_that_it_does_not_name(host: Host) -> None:
    first = plan(host, control_flags=Flags.of(history_age="4h", profile="hardened"))
    host.layout.unit(units.MEMBER).write_text(units.member(host.layout, first.member))
    assert plan(host, name="", address="").member == first.member
    assert plan(host, unset=("--profile",)).member == first.member.without(["--profile"])
    with pytest.raises(InstallError, match="installed with --name one"):
        plan(host, name="other")


def test_the_data_directory_cannot_be_moved_by_a_flag(host: Host) -> None:
    with pytest.raises(InstallError, match="mount it at the data directory"):
        plan(host, node_flags=Flags.of(data_dir="/mnt/big"))


def test_a_changed_file_marks_its_reader_until_it_has_restarted(host: Host, tmp_path: Path) -> None:
    host.write(tmp_path / "file", "1", restart=["unit"])
    next_run = Host(host.layout)
    next_run.write(tmp_path / "file", "1", restart=["unit"])
    assert (next_run.changes, next_run.needs_restart("unit")) == ([], True)
    next_run.restarted("unit")
    dry = Host(host.layout, dry_run=True)
    dry.write(tmp_path / "file", "2", restart=["unit"])
    assert (len(dry.changes), dry.needs_restart("unit"), (tmp_path / "file").read_text()) == (1, False, "1")


def test_a_host_name_in_upper_case_gives_a_valid_name(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("socket.gethostname", lambda: "My_VM.Example.COM")
    assert preflight.default_name() == "my-vm"


def test_the_address_is_that_of_the_best_default_route_or_the_only_one() -> None:
    assert preflight.choose_address([{"dev": "wlan0", "metric": 600}, {"dev": "eth0"}], LINKS) == "192.0.2.11"
    assert preflight.choose_address([], LINKS[:2]) == "192.0.2.11"
    with pytest.raises(InstallError, match=r"pass --address.*192\.0\.2\.11, 198\.51\.100\.7"):
        preflight.choose_address([], LINKS)


def test_a_joining_node_warns_about_each_member_that_it_cannot_reach(monkeypatch: pytest.MonkeyPatch) -> None:
    def check_ports(address: str, ports: list[int]) -> None:
        if address == "192.0.2.2":
            raise InstallError(f"{address} {ports}")

    monkeypatch.setattr(bootstrap, "check_ports", check_ports)
    host, flags = Host(), member.own_flags(Layout(), "node", "192.0.2.11")
    reachability.check_outbound(host, flags, ["192.0.2.1:7443", "192.0.2.2:7443"], control=False)
    assert host.warnings == ["192.0.2.2 [6443, 7443]"]


def test_a_token_is_read_back_and_a_truncated_one_is_not_echoed() -> None:
    token = JoinToken(CA_HASH, "abcdef.0123456789abcdef")
    assert JoinToken.parse(f"{token}\r\n") == token
    with pytest.raises(ValueError, match="invalid or incomplete") as refused:
        JoinToken.parse(str(token)[:-1])
    assert "0123456789" not in str(refused.value)


@pytest.mark.parametrize("server", ["https://192.0.2.11:6443", "192.0.2.11:6443"])
def test_the_rest_address_is_not_taken_for_the_join_address(server: str) -> None:
    with pytest.raises(InstallError, match="give only the control host's name or IP address"):
        bootstrap.resolve(server)
