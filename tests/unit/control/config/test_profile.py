"""The hardened profile's defaults, and the flags that override them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control import admission
from steersman_control.config.member import MemberConfig
from steersman_control.config.profile import HARDENED, PROFILES
from steersman_control.member import startup
from steersman_control.registry import REGISTRY
from steersman_lab import topology


def hardened(tmp_path: Path, **flags: Any) -> MemberConfig:
    return MemberConfig(name="m", data_dir=tmp_path, pki_dir=tmp_path, profile_name=HARDENED, **flags)


def test_labs_offer_every_profile() -> None:
    assert tuple(PROFILES) == topology.PROFILES


@pytest.mark.parametrize(
    ("settings", "enforce", "warn", "exempt"),
    [
        ("exemptions: {usernames: [ci]}", "baseline", "baseline", {"kube-system"}),
        ("exemptions: {namespaces: [storage]}", "baseline", "baseline", {"storage"}),
        ("exemptions: {namespaces: []}", "baseline", "baseline", set()),
        ("defaults: {warn: restricted}", "baseline", "restricted", {"kube-system"}),
        ("defaults: {enforce: privileged}", "privileged", "baseline", {"kube-system"}),
    ],
)
def test_an_admission_configuration_changes_only_what_it_sets(
    tmp_path: Path, settings: str, enforce: str, warn: str, exempt: set[str]
) -> None:
    file = tmp_path / "admission.yaml"
    file.write_text(f"kind: PodSecurityConfiguration\n{settings}")
    config = startup.pod_security(hardened(tmp_path, admission_control_config_file=file))
    assert (config.defaults.enforce.level, config.defaults.warn.level, config.namespaces) == (enforce, warn, exempt)


@pytest.mark.parametrize(
    ("flags", "path", "limits"),
    [({}, "audit.log", (10, 30)), ({"audit_log_path": "-", "audit_log_maxbackup": 0}, "-", (0, 30))],
)
def test_audit_flags_override_the_profile(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, flags: dict[str, Any], path: str, limits: tuple[int, int]
) -> None:
    opened = []
    monkeypatch.setattr(startup, "AuditLog", lambda file, rotation, _clock: opened.append((Path(file).name, rotation)))
    monkeypatch.setattr(startup, "Auditor", lambda *_: None)
    startup.auditor(hardened(tmp_path, **flags), None, None)
    assert opened == [(path, startup.Rotation(100, *limits))]


def write_service(old: list[str] | None, new: list[str], *, deny: bool = True) -> None:
    def service(addresses: list[str]) -> dict[str, Any]:
        return {"metadata": {"name": "web", "namespace": "shop"}, "spec": {"externalIPs": addresses}}

    operation, stored = (admission.CREATE, None) if old is None else (admission.UPDATE, service(old))
    request = admission.Request(operation, REGISTRY.find(kind="Service"), service(new), stored)
    admission.validate(request, admission.View(config=admission.Config(deny_external_ips=deny)))


@pytest.mark.parametrize("old", [None, [], ["192.0.2.2"]])
def test_new_external_ips_are_refused(old: list[str] | None) -> None:
    write_service(old, ["192.0.2.1"], deny=False)
    with pytest.raises(ApiError, match='services "web" is forbidden: Use of external IPs is denied by admission'):
        write_service(old, ["192.0.2.1"])


@pytest.mark.parametrize("new", [[], ["192.0.2.2"], ["192.0.2.2", "192.0.2.1"]])
def test_existing_external_ips_can_be_kept_or_removed(new: list[str]) -> None:
    write_service(["192.0.2.1", "192.0.2.2"], new)
