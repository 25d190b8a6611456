from dataclasses import replace

import pytest

from steersman_node.checks import system
from steersman_node.checks.kernel import FEATURES, Kernel, judge
from steersman_node.checks.system import System

DEBIAN = System("Debian", ("debian",), "6.12.43+deb13-amd64")
MODULES = frozenset(feature.module for feature in FEATURES if feature.module)
MODULAR = Kernel({feature.option: "m" if feature.module else "y" for feature in FEATURES}, installed=MODULES)


def test_modules_that_are_installed_but_not_loaded_are_fine():
    assert [finding.status for finding in judge(MODULAR, DEBIAN)] == ["ok"]


@pytest.mark.parametrize(
    ("distributions", "release", "fix"),
    [
        (("ubuntu", "debian"), "5.15.0-1024-raspi", "sudo apt-get install linux-modules-extra-5.15.0-1024-raspi"),
        (("debian",), "6.1.0-9-arm64", "sudo apt-get install --reinstall linux-image-6.1.0-9-arm64"),
        (("rocky", "rhel"), "5.14.0-427.el9.x86_64", "sudo dnf install kernel-modules-5.14.0-427.el9.x86_64 "),
        (("ubuntu", "debian"), "6.6.87.2-microsoft-standard-WSL2", "wsl.exe --update"),
    ],
)
def test_a_missing_module_is_installed_with_the_distributions_command(distributions, release, fix):
    """https://github.com/flannel-io/flannel/issues/1502"""
    (finding,) = judge(replace(MODULAR, installed=MODULES - {"vxlan"}), System("", distributions, release))
    assert finding.status == "error"
    assert finding.message == "the pod network cannot work: the kernel module vxlan is not installed"
    assert finding.fix.startswith(fix)


@pytest.mark.parametrize(("option", "status"), [("NFT_FIB_IPV4", "error"), ("CFS_BANDWIDTH", "warning")])
def test_an_option_that_was_not_built_is_named(option, status):
    """https://github.com/siderolabs/pkgs/issues/951"""
    config = {name: value for name, value in MODULAR.config.items() if name != option}
    (finding,) = judge(replace(MODULAR, config=config), DEBIAN)
    assert finding.status == status
    assert f"built without CONFIG_{option}" in finding.message


def test_a_kernel_whose_modules_were_upgraded_away_needs_a_reboot():
    (finding,) = judge(replace(MODULAR, installed=None, other_releases=True), DEBIAN)
    assert (finding.status, finding.fix) == ("error", "sudo reboot")


def test_locked_module_loading_matters_only_for_modules_that_are_not_loaded():
    locked = replace(MODULAR, loading_disabled=True, loaded=MODULES)
    assert judge(locked, DEBIAN)[0].status == "ok"
    (finding,) = judge(replace(locked, loaded=MODULES - {"veth"}), DEBIAN)
    assert finding.status == "error"
    assert "veth is not loaded" in finding.message


@pytest.mark.parametrize(
    ("kernel", "in_container"),
    [
        (Kernel(), False),
        (replace(MODULAR, installed=None), False),
        (replace(MODULAR, installed=None, other_releases=True), True),
    ],
)
def test_missing_evidence_is_never_an_error(kernel, in_container):
    (finding,) = judge(kernel, replace(DEBIAN, in_container=in_container))
    assert finding.status == "skipped"
    assert "vxlan" in finding.message


@pytest.mark.parametrize(("release", "status"), [("5.9.16", "warning"), ("5.10.0-8-amd64", "ok"), ("10.0", "ok")])
def test_the_oldest_supported_kernel(release, status):
    assert judge(MODULAR, replace(DEBIAN, kernel=release))[0].status == status


def test_wsl_1_is_one_error_and_not_a_list_of_missing_features():
    wsl = replace(DEBIAN, kernel="4.4.0-19041-Microsoft")
    (finding,) = system.judge(wsl) + judge(Kernel(config={}), wsl)
    assert finding.status == "error"
    assert "--set-version" in finding.fix
