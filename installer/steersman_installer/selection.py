"""Keeps a command that changes this host from running while `steer`'s global flags select another cluster.

Clusters are compared by their CAs, because many are named `steersman`, and users rename them. Only if the selected
cluster's CA is unknown, as on a node without a configuration, the name decides. The current cluster does not matter.
"""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from steersman import config as configuration
from steersman.config import ConfigError
from steersman_cli.machine import invoker, userfiles
from steersman_control.ca.certificates import CertificateError, ca_hash, pem_blocks
from steersman_control.ca.rotation import cluster_identity
from steersman_installer import setup
from steersman_installer.host import Host, InstallError


def check(host: Host, name: str, config_file: Path | None) -> None:
    """Raise InstallError if the flags select another cluster than the host's. Warn if there is nothing to compare.

    `name` is the value of --cluster or --context, and `config_file` that of --config or --kubeconfig.
    """
    if not name and config_file is None:
        return
    selected = f"the cluster {name!r}" if name else "the cluster that the flags select"
    own_name, _, own_identity = setup.recorded_cluster(host).partition(" ")
    ca = _ca_in(config_file, name) if config_file else _configured_ca(name)
    if not own_name or not (ca or name):
        host.warn(f"this command acts on this machine, not on {selected}")
        return
    is_own = _is_own_ca(host, ca, own_identity) if ca else name == own_name
    if not is_own:
        raise InstallError(
            f"this command changes this machine, but {selected} is not this machine's cluster ({own_name}). "
            "Nothing was changed. Run the command on a host of that cluster, or leave out --cluster, --context, "
            "--config and --kubeconfig"
        )


def _is_own_ca(host: Host, ca: bytes, own_identity: str) -> bool:
    if cluster_identity(ca) == own_identity:  # also for a configuration from before a rotation of the CA
        return True
    with suppress(CertificateError):
        return not set(setup.trusted_ca_hashes(host)).isdisjoint(map(ca_hash, pem_blocks(ca)))
    return False


def _ca_in(config_file: Path, name: str) -> bytes:
    with suppress(ConfigError, OSError):
        return configuration.load(config_file, name).ca.read_bytes()
    return b""


def _configured_ca(name: str) -> bytes:
    """Return the CA of a cluster in the configuration of the user who called sudo, or else in root's."""
    user = invoker.current()
    for path in reversed(userfiles.steer_files(user)):
        # Unlike `load`, `read` runs no credential plug-in that the user's file names.
        with suppress(ConfigError), userfiles.opened(path, user):
            entry = configuration.read(path)["clusters"].get(name)
            if isinstance(entry, dict) and entry.get("ca"):
                return (path.parent / entry["ca"]).read_bytes()
    return b""
