"""Loads what a member needs before it starts: its certificate, the encryption keys and the configuration files.

An invalid file stops the member with a short error message, before any port is open.
"""

from __future__ import annotations

from collections.abc import Sequence

from steersman.clock import Clock, Entropy
from steersman.texts import read_text
from steersman_common import strictpath
from steersman_control.admission.podsecuritylevels import PodSecurityConfig, read_config
from steersman_control.api.audit import AuditLog, Auditor, Rotation, read_policy
from steersman_control.api.audit.policy import EVERYTHING_BRIEFLY
from steersman_control.ca.certificates import CertificateError
from steersman_control.ca.files import PkiFolder
from steersman_control.config.member import ConfigError, MemberConfig
from steersman_control.store.encryption import EncryptionKey


def encryption_keys(pki: PkiFolder, config: MemberConfig) -> Sequence[EncryptionKey]:
    """Load the encryption keys. Even with encryption off, they are needed to read data that was encrypted earlier.
    Raises CertificateError.
    """
    if not config.encrypt and not strictpath.exists(pki.encryption_keys):
        return ()
    try:
        return pki.keys()
    except CertificateError as error:
        raise CertificateError(
            f"{error}: every member needs the same encryption keys. Create the first key with `steer-control pki "
            "encryption-key --dir DIR`, or disable encryption with --encrypt none"
        ) from None


def pod_security(config: MemberConfig) -> PodSecurityConfig:
    """Load PodSecurity's defaults and exemptions. Raises ConfigError."""
    path = config.admission_control_config_file
    if path is None:
        return config.profile.pod_security
    try:
        return read_config(read_text(path), config.profile.pod_security)
    except (OSError, ValueError) as error:
        raise ConfigError(f"--admission-control-config-file {path}: {error}") from None


def auditor(config: MemberConfig, clock: Clock, entropy: Entropy) -> Auditor | None:
    """Open the audit log if it is enabled. Raises ConfigError."""
    profile = config.profile
    if not (config.audit_log_path or profile.audit_log):
        return None
    policy = EVERYTHING_BRIEFLY
    if config.audit_policy_file is not None:
        try:
            policy = read_policy(read_text(config.audit_policy_file))
        except (OSError, ValueError) as error:
            raise ConfigError(f"--audit-policy-file {config.audit_policy_file}: {error}") from None
    rotation = Rotation(
        config.audit_log_maxsize,
        profile.audit_log_maxbackup if config.audit_log_maxbackup is None else config.audit_log_maxbackup,
        profile.audit_log_maxage if config.audit_log_maxage is None else config.audit_log_maxage,
    )
    path = config.audit_log_path or str(config.data_dir / profile.audit_log)
    try:
        if not config.audit_log_path:  # with an external etcd, nothing has created the directory yet
            config.data_dir.mkdir(parents=True, exist_ok=True, mode=0o700)
        sink = AuditLog(path, rotation, clock)
    except OSError as error:
        raise ConfigError(f"--audit-log-path {path}: {error.strerror}") from None
    return Auditor(policy, sink, clock, entropy)
