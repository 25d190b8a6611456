"""What `vagrant up` says about conflicts on the workstation, long steps, and machines without internet access."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

import pytest

from tests.vm.cache import ROOT
from tests.vm.ruby import ruby

pytestmark = [pytest.mark.release, pytest.mark.needs("vagrant")]

KVM_AT_LOAD = "sys/module/kvm/parameters/enable_virt_at_load"
NETWORK_CONF = "etc/libvirt/network.conf"
DOCKER = {"sys/class/net/docker0": ""}
NFTABLES = {NETWORK_CONF: '#firewall_backend = "nftables"\n'}


def conflicts(home: Path, provider: str, files: dict[str, str], *, virtualbox: str = "", prepare: str = "") -> str:
    """The warnings on a Linux workstation that has these files."""
    for name, text in files.items():
        (home / name).parent.mkdir(parents=True, exist_ok=True)
        (home / name).write_text(text)
    code = f"""require "ostruct"
    lab, workstation = {{ "accelerator" => "" }}, OpenStruct.new(architecture: "amd64", kvm?: true)
    {prepare}
    driver = OpenStruct.new(version: "{virtualbox}")
    machine = OpenStruct.new(provider_name: :{provider}, provider: OpenStruct.new(driver: driver))
    Steersman::Conflicts.new(lab, workstation, root: Dir.home).find(machine).join"""
    return ruby(home, code)


@pytest.mark.parametrize(
    ("answer", "warns"), [('"True\\r"', True), ('"False"', False), ("raise Vagrant::Errors::PowerShellNotFound", False)]
)
def test_hyper_v_is_named_if_windows_reports_a_hypervisor(tmp_path: Path, answer: str, warns: bool) -> None:
    prepare = f'simulate("windows"); Vagrant::Util::PowerShell.define_singleton_method(:execute_cmd) {{ |_| {answer} }}'
    assert ("hypervisorlaunchtype off" in conflicts(tmp_path, "virtualbox", {}, prepare=prepare)) == warns


@pytest.mark.parametrize(
    ("kernel", "virtualbox", "at_load", "machines", "expected"),
    [
        ("6.14.0-24-generic", "7.2.6", "Y", 0, "VERR_SVM_IN_USE"),
        ("6.17.0", "7.1.12", "Y", 0, "VERR_SVM_IN_USE"),
        ("6.8.0", "7.0.16", "", 1, "VERR_SVM_IN_USE"),
        ("6.17.0", "7.2.10", "N", 0, "remove that option"),
        ("6.8.0", "7.0.16", "", 0, ""),
        ("6.12.48+deb13-amd64", "7.2.14", "N", 0, ""),
        ("7.0.1", "7.2.10", "Y", 0, ""),
    ],
)
def test_kvm_is_named_only_with_versions_that_conflict(
    tmp_path: Path, kernel: str, virtualbox: str, at_load: str, machines: int, expected: str
) -> None:
    files = {"proc/sys/kernel/osrelease": kernel, KVM_AT_LOAD: at_load, "sys/module/kvm_amd/refcnt": str(machines)}
    warning = conflicts(tmp_path, "virtualbox", files, virtualbox=virtualbox)
    assert expected in warning
    assert ("sudo modprobe -r kvm_amd" in warning) == bool(expected)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (DOCKER | NFTABLES, "rules of Docker can"),
        ({"etc/ufw/ufw.conf": "ENABLED=yes\n"} | NFTABLES, "rules of ufw can"),
        (NFTABLES, ""),
        (DOCKER, ""),  # libvirt before 10.4
        (DOCKER | {NETWORK_CONF: '#firewall_backend = "nftables"\nfirewall_backend = "iptables"\n'}, ""),
        (DOCKER | NFTABLES | {"etc/docker/daemon.json": '{"ip-forward-no-drop": true}'}, ""),
    ],
)
def test_a_firewall_is_named_only_if_libvirt_uses_nftables(
    tmp_path: Path, files: dict[str, str], expected: str
) -> None:
    warning = conflicts(tmp_path, "libvirt", files)
    assert expected in warning
    assert ('firewall_backend = "iptables"' in warning) == bool(expected)


@pytest.mark.parametrize(("accelerator", "warns"), [("", True), ("qemu", False)])
def test_emulation_is_named_unless_it_was_chosen(tmp_path: Path, accelerator: str, warns: bool) -> None:
    prepare = f'workstation[:kvm?] = false; lab["accelerator"] = "{accelerator}"'
    assert ("emulated" in conflicts(tmp_path, "libvirt", {}, prepare=prepare)) == warns


def test_a_silent_step_is_named_with_its_duration_every_30_seconds(tmp_path: Path) -> None:
    code = """now, lines = 0, []
    ui = Object.new.tap { |object| object.define_singleton_method(:info) { |line| lines << line } }
    progress = Steersman::Progress.new(ui, clock: -> { now })
    output = { 5 => "TASK [node : Install packages] ****", 20 => "changed: [node-1]", 85 => "==> node-1: Halting..." }
    (0..115).each do |second|
      now = second
      progress.observe(output[second]) if output.key?(second)
      progress.report
    end
    lines"""
    assert ruby(tmp_path, code) == [
        "Still working (0:45): TASK [node : Install packages]",
        "Still working (1:15): TASK [node : Install packages]",
        "Still working (0:30): node-1: Halting",
    ]


def check_internet(directory: Path, source: str) -> str:
    """Run the script in a network namespace whose only server is an empty Debian mirror on 127.0.0.1:8001."""
    (directory / "sources.list").write_text(f"deb {source} trixie main\n")
    settings = {"SourceList": directory / "sources.list", "SourceParts": "-", "Parts": "-"}
    (directory / "apt.conf").write_text("".join(f'Dir::Etc::{name} "{value}";\n' for name, value in settings.items()))
    program = f"""import http.server, subprocess, threading
subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
server = http.server.HTTPServer(("127.0.0.1", 8001), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
subprocess.run(["sh", "{ROOT}/scripts/vagrant/check-internet"], check=True)"""
    environment = {"PATH": os.environ["PATH"], "APT_CONFIG": str(directory / "apt.conf")}
    command = ["unshare", "--net", "python3", "-c", program]
    return subprocess.check_output(command, cwd=directory, env=environment, text=True).strip()


@pytest.mark.parametrize("has_list", [False, True])  # Debian's cloud image has a list of mirrors
@pytest.mark.parametrize(
    ("url", "reason"),
    [
        ("http://127.0.0.1:8001/debian", ""),
        ("http://127.0.0.1:8002/debian", "Could not connect to 127.0.0.1:8002"),
        ("https://mirror.test/debian", "Temporary failure resolving 'mirror.test'"),
    ],
)
def test_only_a_mirror_that_does_not_answer_means_no_internet(
    tmp_path: Path, url: str, reason: str, has_list: bool
) -> None:
    (tmp_path / "mirrors").write_text(f"{url}\n")
    printed = check_internet(tmp_path, f"mirror+file://{tmp_path}/mirrors" if has_list else url)
    assert printed.startswith(reason)
    assert bool(printed) == bool(reason)


def provisioning_error(home: Path, call: str, *, offline: list[str], has_ansible: bool) -> str:
    """The error from a method of the provisioner, with machines on which every long command fails."""
    code = f"""require "ostruct"
    machine(:libvirt)
    machines = %w[control-1 node-1].to_h do |name|
      shell = OpenStruct.new(ready?: true)
      reason = {json.dumps(offline)}.include?(name) ? "Could not resolve" : ""
      shell.define_singleton_method(:sudo) {{ |_command, &output| output.call(:stdout, reason) }}
      shell.define_singleton_method(:test) {{ |_command| {json.dumps(has_ansible)} }}
      shell.define_singleton_method(:execute) {{ |*| 1 }}
      [name, OpenStruct.new(name: name, communicate: shell, provider_name: :libvirt)]
    end
    config = OpenStruct.new(conflicts: OpenStruct.new(firewall: "The firewall rules of Docker"))
    provisioner = Steersman::Provisioner.new(machines["node-1"], config)
    provisioner.define_singleton_method(:all_machines) {{ machines }}
    provisioner.instance_variable_set(:@builder, machines["control-1"])
    provisioner.send({call})"""
    return ruby(home, code)


def test_a_command_provisions_each_machine_once(tmp_path: Path) -> None:
    code = """require "ostruct"
    environment = machine(:libvirt).env
    provisioned = []
    %w[control-1 control-1 node-1 node-1].each do |name|
      provisioner = Steersman::Provisioner.new(OpenStruct.new(name: name, env: environment), OpenStruct.new)
      provisioner.define_singleton_method(:internet_problem) { |machine| provisioned << machine.name and nil }
      provisioner.provision
    end
    provisioned"""
    assert ruby(tmp_path, code) == ["control-1", "node-1"]


def test_the_first_build_does_not_start_without_internet(tmp_path: Path) -> None:
    error = provisioning_error(tmp_path, ":build_release", offline=["control-1"], has_ansible=False)
    assert "control-1 has no internet access" in error
    assert "The firewall rules of Docker" in error


@pytest.mark.parametrize("offline", [[], ["node-1"]])
def test_a_failed_playbook_names_the_machines_without_internet(tmp_path: Path, offline: list[str]) -> None:
    error = provisioning_error(tmp_path, ':stream, "site.yml", "false"', offline=offline, has_ansible=True)
    assert error.startswith("site.yml failed on control-1")
    assert [line.split()[0] for line in error.splitlines() if "has no internet access" in line] == offline
