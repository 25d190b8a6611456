"""The Vagrantfile and scripts/vagrant on simulated workstations, with the real Vagrant and without virtual machines."""

from __future__ import annotations

import hashlib
import json
import shutil
import subprocess
import tarfile
from pathlib import Path

import pytest
import yaml

from steersman_installer.packing import PACKAGES
from tests.vm import workstation
from tests.vm.cache import ROOT
from tests.vm.ruby import ruby

pytestmark = [pytest.mark.release, pytest.mark.needs("vagrant")]

IMAGE = "debian-13-generic-amd64.tar.xz"
BUILD_BOX = """
node = machine(:libvirt)
releases = Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"]).debian_releases
cloud_box = Steersman::CloudBox.new("file://#{Dir.home}/mirror", "amd64", releases)
node.config.vm.box = cloud_box.name # also where scripts/build-box has run
cloud_box.provide(node)
node.box.directory
"""


@pytest.mark.parametrize(
    ("simulation", "variables", "expected"),
    [
        ('"linux", programs: ["VBoxManage"]', {}, ["virtualbox", "amd64"]),  # the plugin without its daemon
        ('"linux", programs: ["VBoxManage"], sockets: ["/"], cpu: "aarch64"', {}, ["libvirt", "arm64"]),
        ('"linux"', {}, [None, "amd64"]),
        ('"darwin", programs: ["VBoxManage"], apple_silicon: true', {}, ["virtualbox", "arm64"]),  # under Rosetta
        ('"windows"', {"VBOX_MSI_INSTALL_PATH": "C:\\Program Files\\Oracle\\VirtualBox\\"}, ["virtualbox", "amd64"]),
        ('"windows"', {"PROCESSOR_IDENTIFIER": "ARMv8 (64-bit) Family 8"}, [None, "arm64"]),
    ],
)
def test_the_provider_and_the_architecture_are_the_workstations(
    tmp_path: Path, simulation: str, variables: dict[str, str], expected: list[str | None]
) -> None:
    code = f"""require "vagrant-libvirt"
    simulate({simulation})
    Steersman::Workstation.new.then {{ |workstation| [workstation.provider, workstation.architecture] }}"""
    assert ruby(tmp_path, code, **variables) == expected


@pytest.mark.parametrize(
    ("setting", "value"),
    [
        ("control", "2"),
        ("network", "home"),
        ("ip_family", "6"),
        ("disable", "traefik,coredns"),
        ("registry_mirrors", "docker.io"),
        ("monitoring", "maybe"),
        ("monitoring_notify", "https://example.com/hook"),  # without monitoring
        ("ansible_variables", "a=b"),
        ("image_directory", "/srv/images"),
        ("playbook", "/etc/passwd"),
    ],
)
def test_an_invalid_setting_is_reported_with_its_name(tmp_path: Path, setting: str, value: str) -> None:
    assert f"{setting} must" in ruby(tmp_path, "machine(:libvirt)", **{f"STEERSMAN_{setting.upper()}": value})


@pytest.mark.parametrize("encoding", ["utf-8-sig", "utf-16"])
def test_settings_written_on_windows_reach_the_inventory(tmp_path: Path, encoding: str) -> None:
    text = "nodes: 3\r\nmonitoring: true\r\nansible_variables: {steersman_profile: hardened}\r\n"
    (tmp_path / "lab.yaml").write_bytes(text.encode(encoding))
    code = 'machine(:libvirt); Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"]).inventory("vagrant")["all"]'
    inventory = ruby(tmp_path, code)
    assert inventory["children"]["nodes"]["hosts"]["node-3"]["steersman_address"] == "192.168.63.103"
    assert list(inventory["children"]["monitoring"]["hosts"]) == ["node-1"]
    assert inventory["vars"]["steersman_profile"] == "hardened"


def test_notification_settings_reach_the_builder_in_private_files(tmp_path: Path) -> None:
    config = "route: {receiver: é}\n# '{{ .Status }}' $HOME\n"
    (tmp_path / "own.yml").write_text(config)
    settings = {
        "monitoring": True,
        "monitoring_notify": ["none"],
        "monitoring_alertmanager_config": "own.yml",
        "monitoring_heartbeat_url": "https://example.com/ping?a=1&b=2",
    }
    (tmp_path / "lab.yaml").write_text(yaml.safe_dump(settings))
    builder = tmp_path / "builder"
    builder.mkdir()
    code = """node = machine(:libvirt)
    lab = Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"])
    shell = Object.new
    shell.define_singleton_method(:sudo) { |_command| 0 }
    shell.define_singleton_method(:execute) { |command, **| system(command, chdir: ENV["BUILDER"]) ? 0 : 1 }
    provisioner = Steersman::Provisioner.new(node, Struct.new(:lab).new(lab))
    provisioner.instance_variable_set(:@builder, Struct.new(:communicate, :ssh_info).new(shell, { username: "vagrant" }))
    provisioner.send(:configure_builder)"""
    assert ruby(tmp_path, code, BUILDER=str(builder)) == 0
    variables = json.loads((builder / "inventory.json").read_text())["all"]["vars"]
    assert variables["monitoring_notify"] == ["none"]
    assert variables["monitoring_heartbeat_url"] == settings["monitoring_heartbeat_url"]
    assert (builder / variables["monitoring_alertmanager_config"].removeprefix("~/")).read_text() == config
    assert {file.stat().st_mode & 0o777 for file in builder.iterdir()} == {0o600}


def test_receivers_in_a_variable_are_separated_by_spaces(tmp_path: Path) -> None:
    urls = ["https://example.com/hook", "smtp://example.com?from=a@example.com&to=b@example.com,c@example.com"]
    code = 'machine(:libvirt); Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"]).inventory("vagrant")["all"]["vars"]'
    variables = ruby(tmp_path, code, STEERSMAN_MONITORING="true", STEERSMAN_MONITORING_NOTIFY=" ".join(urls))
    assert variables["monitoring_notify"] == urls
    assert "monitoring_heartbeat_url" not in variables


def test_an_ipv6_cluster_gets_addresses_and_stays_reachable_over_ipv4(tmp_path: Path) -> None:
    code = """node, commands = machine(:libvirt), []
    lab = Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"])
    shell = Object.new.tap { |object| object.define_singleton_method(:sudo) { |command| commands << command } }
    node.define_singleton_method(:communicate) { shell }
    Steersman::Provisioner.new(node, Struct.new(:lab).new(lab)).send(:add_ipv6_address, node, lab.machines["node-1"])
    [lab.inventory("vagrant")["all"], commands.first.shellsplit]"""
    inventory, command = ruby(tmp_path, code, STEERSMAN_IP_FAMILY="ipv6", STEERSMAN_NETWORK="10.0.0.0/24")
    assert inventory["vars"]["steersman_ip_family"] == "ipv6"
    assert inventory["children"]["nodes"]["hosts"]["node-1"] == {
        "ansible_host": "10.0.0.101",
        "steersman_address": "fd00:10::101",
        "steersman_client_address": "10.0.0.101",
    }
    assert command[2:] == [
        (ROOT / "scripts/vagrant/add-address").read_text(),
        "add-address",
        "10.0.0.101",
        "fd00:10::101",
    ]


def test_a_windows_checkout_is_packed_like_any_other(tmp_path: Path) -> None:
    checkout = workstation.windows_checkout(tmp_path / "José Silva [work]")
    archive = tmp_path / "sources.tar.gz"
    subprocess.run(["ruby", checkout / "scripts/vagrant/sources.rb", archive], check=True)
    with tarfile.open(archive) as tar:
        assert {Path(name).parent.name for name in tar.getnames()} >= set(PACKAGES)
        assert "lab/steersman_lab/examples/guestbook/store.yaml" in tar.getnames()
        assert tar.getmember("scripts/build-release").mode == 0o755
        for entry in tar:
            file = tar.extractfile(entry)
            assert file is not None
            assert file.read() == (ROOT / entry.name).read_bytes(), entry.name


def test_generated_dashboards_are_no_reason_to_build_again(tmp_path: Path) -> None:
    """A box is made from a clone that has them, and used with one that may not."""
    checkout = workstation.windows_checkout(tmp_path / "checkout")
    (checkout / "scripts/build-release").write_text("#!/bin/sh\n")
    dashboard = checkout / "monitoring/steersman_monitoring/grafana/dashboards/cluster.json"
    release = tmp_path / "steersman/build/steersman-release.tar.gz"
    for file in (dashboard, release):
        file.parent.mkdir(parents=True)
        file.touch()
    build = (
        "ruby checkout/scripts/vagrant/sources.rb sources.tar.gz; mkdir unpacked; tar -xmzf sources.tar.gz -C unpacked; "
        "HOME=$PWD unpacked/scripts/vagrant/build"
    )
    subprocess.run(["sh", "-ec", build], cwd=tmp_path, check=True)
    dashboard.unlink()
    subprocess.run(["sh", "-ec", build], cwd=tmp_path, check=True)
    assert release.exists()


@pytest.fixture
def mirror(tmp_path: Path) -> Path:
    """A directory like Debian's, with an empty image."""
    directory = tmp_path / "mirror"
    directory.mkdir()
    (tmp_path / "disk.raw").write_bytes(bytes(1 << 20))
    with tarfile.open(directory / IMAGE, "w:xz") as tar:
        tar.add(tmp_path / "disk.raw", "disk.raw")
    checksum = hashlib.sha512((directory / IMAGE).read_bytes()).hexdigest()
    (directory / "SHA512SUMS").write_text(f"{'0' * 128}  debian-13-genericcloud-amd64.tar.xz\n{checksum}  {IMAGE}\n")
    return directory


@pytest.mark.usefixtures("mirror")
def test_the_box_has_a_seed_that_cloud_init_can_find(tmp_path: Path) -> None:
    box = Path(ruby(tmp_path, BUILD_BOX))
    seed = tmp_path / "seed.iso"
    subprocess.run(["qemu-img", "convert", "-O", "raw", box / "seed.qcow2", seed], check=True)
    assert subprocess.check_output(["blkid", "-p", "-o", "value", "-s", "LABEL", seed], text=True) == "cidata\n"
    user_data = subprocess.check_output(["bsdtar", "-xOf", seed, "USER-DATA"], text=True)
    assert user_data.startswith("#cloud-config\n")
    assert yaml.safe_load(user_data)["users"][0]["ssh_authorized_keys"][0].startswith("ssh-")


def record_machine(home: Path, box: str) -> None:
    """Write what Vagrant records about the box of a machine that it has created."""
    directory = home / ".vagrant/machines/control-1/libvirt"
    directory.mkdir(parents=True)
    (directory / "box_meta").write_text(json.dumps({"name": box, "version": "1", "provider": "libvirt"}))


@pytest.mark.parametrize(
    ("existing", "release"),
    [(None, 13), ("steersman-debian13-amd64", 13), ("steersman-debian12-amd64", 12), ("steersman/debian12", 12)],
)
def test_a_new_machine_gets_its_clusters_debian_release(tmp_path: Path, existing: str | None, release: int) -> None:
    if existing:
        record_machine(tmp_path, existing)
    code = f'Vagrant::Environment.new(cwd: "{ROOT}").vagrantfile.config.vm.box'
    assert ruby(tmp_path, code).startswith(f"steersman-debian{release}-")
    url, releases = ruby(tmp_path, f'{code}; Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"]).image_source')
    assert (url.split("/")[-2], releases) == ("trixie" if release == 13 else "bookworm", [release])


@pytest.mark.parametrize(("existing", "expected"), [(None, "debian13"), ("steersman/debian12", "debian12")])
def test_a_cluster_keeps_its_offline_box(tmp_path: Path, existing: str | None, expected: str) -> None:
    if existing:
        record_machine(tmp_path, existing)
    shutil.copy(ROOT / "Vagrantfile", tmp_path)
    (tmp_path / "scripts").symlink_to(ROOT / "scripts")
    (tmp_path / "build").mkdir()
    for release in (12, 13):
        (tmp_path / f"build/steersman-debian{release}.box").touch()
    name, urls = ruby(tmp_path, "machine(:libvirt, Dir.home).config.vm.then { |vm| [vm.box, vm.box_url] }")
    assert (name, urls) == (f"steersman/{expected}", [f"{tmp_path}/build/steersman-{expected}.box"])


def test_a_mirror_of_debian_12_keeps_working_and_is_downloaded_once(tmp_path: Path, mirror: Path) -> None:
    assert "/boxes/steersman-debian13-amd64/" in ruby(tmp_path, BUILD_BOX)
    image = (mirror / IMAGE).rename(mirror / "debian-12-generic-amd64-20250316-2053.tar.xz")
    (mirror / "SHA512SUMS").write_text((mirror / "SHA512SUMS").read_text().replace(IMAGE, image.name))
    box = ruby(tmp_path, BUILD_BOX)
    assert "/boxes/steersman-debian12-amd64/" in box
    image.unlink()
    assert ruby(tmp_path, BUILD_BOX) == box
    record_machine(tmp_path, "steersman-debian12-amd64")
    shutil.rmtree(mirror)
    assert ruby(tmp_path, BUILD_BOX) == box


@pytest.mark.usefixtures("mirror")
def test_a_mirror_without_the_clusters_release_is_refused(tmp_path: Path) -> None:
    record_machine(tmp_path, "steersman-debian12-amd64")
    assert "to a directory with Debian 12." in ruby(tmp_path, BUILD_BOX)


def test_an_image_with_the_wrong_checksum_makes_no_box(tmp_path: Path, mirror: Path) -> None:
    with (mirror / IMAGE).open("ab") as image:
        image.write(bytes(4))
    assert "but SHA512SUMS lists" in ruby(tmp_path, BUILD_BOX)
    assert not list((tmp_path / ".vagrant.d").glob("boxes/*"))
    assert not list((tmp_path / ".vagrant.d").glob("tmp/*"))


def test_an_unreachable_image_names_the_alternatives(tmp_path: Path) -> None:
    assert "Set `image_directory` in lab.yaml" in ruby(tmp_path, BUILD_BOX)


NETWORK = f"""
Vagrant::Environment.new(cwd: "{ROOT}").vagrantfile
lab = Steersman::Lab.new(SETTINGS, ENV["STEERSMAN_LAB"])
lab.record_network
lab["network"]
"""


def record_id(home: Path) -> None:
    directory = home / ".vagrant/machines/control-1/libvirt"
    directory.mkdir(parents=True)
    (directory / "id").write_text("1")


def test_a_new_cluster_avoids_the_network_of_virtualboxs_dhcp_server_and_keeps_its_own(tmp_path: Path) -> None:
    assert ruby(tmp_path, NETWORK) == "192.168.63.0/24"
    record_id(tmp_path)
    assert ruby(tmp_path, NETWORK) == "192.168.63.0/24"


def test_a_cluster_of_an_earlier_version_keeps_its_network(tmp_path: Path) -> None:
    record_id(tmp_path)
    assert ruby(tmp_path, NETWORK) == "192.168.56.0/24"


def test_a_new_cluster_stays_in_the_network_of_its_registry_mirror(tmp_path: Path) -> None:
    assert ruby(tmp_path, NETWORK, STEERSMAN_REGISTRY_MIRRORS="docker.io=http://192.168.56.1:5000") == "192.168.56.0/24"


@pytest.mark.parametrize("sockets", ['["/"]', "[]"])
def test_the_advice_to_install_the_libvirt_plugin_names_its_build_dependencies(tmp_path: Path, sockets: str) -> None:
    code = f"""simulate("linux", sockets: {sockets})
    workstation = Steersman::Workstation.new
    workstation.define_singleton_method(:libvirt_plugin?) {{ false }}
    workstation.missing_provider_advice"""
    advice = ruby(tmp_path, code)
    assert advice.index("libvirt-dev") < advice.index("vagrant plugin install vagrant-libvirt")
