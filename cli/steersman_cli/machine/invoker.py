"""The user who typed the command, also when it runs as root under sudo.

sudo clears the environment, so `steer lab up` would not see the user's proxy variables, KUBECONFIG or
STEERSMAN_OFFLINE. The sudo process still has them, and the variables named in `VARIABLES` are read from there.
sudo has not approved them, so root runs no program that they name, and writes the configuration files as the user.
"""

from __future__ import annotations

import os
import pwd
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

PROXY_VARIABLES: Final = ("http_proxy", "https_proxy", "no_proxy", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY")
TRUST_VARIABLES: Final = ("SSL_CERT_FILE", "SSL_CERT_DIR")
# Where `docker login` keeps credentials, and what its credential helpers need to reach a keyring or a cloud account.
LOGIN_VARIABLES: Final = (
    "DOCKER_CONFIG",
    "REGISTRY_AUTH_FILE",
    "XDG_RUNTIME_DIR",
    "XDG_CONFIG_HOME",
    "DBUS_SESSION_BUS_ADDRESS",
    "GNUPGHOME",
    "PASSWORD_STORE_DIR",
    "AWS_PROFILE",
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_REGION",
    "AWS_DEFAULT_REGION",
    "AWS_CONFIG_FILE",
    "AWS_SHARED_CREDENTIALS_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AZURE_CLIENT_ID",
    "AZURE_CLIENT_SECRET",
    "AZURE_CONFIG_DIR",
    "AZURE_FEDERATED_TOKEN_FILE",
    "AZURE_TENANT_ID",
    "CLOUDSDK_AUTH_CREDENTIAL_FILE_OVERRIDE",
    "CLOUDSDK_CONFIG",
    "GOOGLE_APPLICATION_CREDENTIALS",
    "WSL_INTEROP",
    "PATH",
)
# RESTIC_PASSWORD_COMMAND is left out, because root would run it.
BACKUP_VARIABLES: Final = (
    "RESTIC_REPOSITORY",
    "RESTIC_PASSWORD",
    "RESTIC_PASSWORD_FILE",
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
    "AWS_DEFAULT_REGION",
)
VARIABLES: Final = (
    "HOME",
    "STEERSMAN_CONFIG",
    "STEERSMAN_OFFLINE",
    "STEER_NOTIFY",
    "STEER_HEARTBEAT_URL",
    "KUBECONFIG",
    *PROXY_VARIABLES,
    *TRUST_VARIABLES,
    *LOGIN_VARIABLES,
    *BACKUP_VARIABLES,
)


@dataclass(frozen=True, slots=True)
class Invoker:
    """The user who ran the command, and the values of `VARIABLES` in that user's environment."""

    name: str
    uid: int
    gid: int
    home: Path
    environment: Mapping[str, str]

    @property
    def used_sudo(self) -> bool:
        return self.uid != os.getuid()

    def select(self, *names: str) -> dict[str, str]:
        """Return the named variables that are set."""
        return {name: self.environment[name] for name in names if self.environment.get(name)}

    @contextmanager
    def permissions(self) -> Iterator[None]:
        """Access files as this user, so that the user owns new files and cannot abuse root's access with a symlink."""
        if not self.used_sudo:
            yield
            return
        groups, gid = os.getgroups(), os.getegid()
        os.initgroups(self.name, self.gid)
        os.setegid(self.gid)
        os.seteuid(self.uid)
        try:
            yield
        finally:
            os.seteuid(0)
            os.setegid(gid)
            os.setgroups(groups)


def current() -> Invoker:
    """The user who started this process: the one who called sudo, or else the process's own."""
    variables = {name: os.environ[name] for name in VARIABLES if name in os.environ}
    if os.getuid() == 0:
        with suppress(KeyError, ValueError):
            account = pwd.getpwuid(int(os.environ["SUDO_UID"]))
            before_sudo = _environment_of_sudo()  # sudo clears the environment for root, too
            if "PATH" in before_sudo:  # sudo sets a PATH of its own; the user's has their credential helpers
                variables.pop("PATH", None)
            variables = before_sudo | variables
            if account.pw_uid != 0:
                home = _home(account, before_sudo.get("HOME", ""))
                return Invoker(account.pw_name, account.pw_uid, account.pw_gid, home, variables)
    return Invoker("", os.getuid(), os.getgid(), Path.home(), variables)


def _home(account: pwd.struct_passwd, variable: str) -> Path:
    """Return the directory in $HOME if it is the user's, because their own commands look there. Otherwise the account's."""
    with suppress(OSError):
        if Path(variable).is_absolute() and Path(variable).stat().st_uid == account.pw_uid:
            return Path(variable)
    return Path(account.pw_dir)


def _environment_of_sudo() -> dict[str, str]:
    """Read `VARIABLES` from the environment of the nearest sudo ancestor. Return {} if no ancestor is sudo."""
    pid = os.getppid()
    with suppress(OSError):
        while pid > 1:
            process = Path("/proc", str(pid))
            if (process / "comm").read_bytes().strip() in (b"sudo", b"sudo-rs", b"sudo.ws"):
                entries = os.fsdecode((process / "environ").read_bytes()).split("\0")
                pairs = (entry.partition("=") for entry in entries)
                return {name: value for name, _, value in pairs if name in VARIABLES}
            pid = int((process / "stat").read_bytes().rpartition(b")")[2].split()[1])
    return {}
