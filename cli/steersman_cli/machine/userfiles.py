"""Finds and opens the configuration files of the user who typed the command, also under sudo."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from pathlib import Path

from steersman import config as configuration
from steersman import kubeconfig
from steersman.config import ConfigError
from steersman_cli.machine.invoker import Invoker
from steersman_common.text.shell import shell_command


def steer_files(invoker: Invoker) -> list[Path]:
    """Return the paths of root's and the user's `steer` configuration, without duplicates."""
    users_file = Path(invoker.environment.get("STEERSMAN_CONFIG") or invoker.home / ".steersman" / "config.yaml")
    return list(dict.fromkeys((configuration.default_path(), users_file)))


def kubectl_file(invoker: Invoker) -> Path:
    env_paths = [part for part in invoker.environment.get("KUBECONFIG", "").split(os.pathsep) if part]
    return Path(env_paths[0]) if env_paths else invoker.home / ".kube" / "config"


def _permissions_for(path: Path, invoker: Invoker) -> AbstractContextManager[None]:
    """Stay root only for a file that root's own environment names, and that the invoker may not create."""
    if path.absolute().is_relative_to(invoker.home) or path not in (
        configuration.default_path(),
        kubeconfig.default_path(),
    ):
        return invoker.permissions()
    with invoker.permissions(), suppress(OSError):
        directory = next(parent for parent in path.absolute().parents if parent.exists())
        if os.access(directory, os.W_OK, effective_ids=True):
            return invoker.permissions()
    return nullcontext()


@contextmanager
def opened(path: Path, invoker: Invoker) -> Iterator[None]:
    """Work on a configuration file with the right user's permissions. Raises ConfigError."""
    with _permissions_for(path, invoker):
        try:
            yield
        except (OSError, ConfigError) as error:
            problem = f"cannot write {path}: {error.strerror}" if isinstance(error, OSError) else str(error)
            # Usually, an earlier sudo command has left a file that belongs to root.
            if (
                invoker.used_sudo
                and os.strerror(errno.EACCES) in problem
                and path.absolute().is_relative_to(invoker.home)
            ):
                problem += f"; run `{shell_command('sudo chown -R {} {}', invoker.name, path.parent)}`, then repeat this command"
            raise ConfigError(problem) from None
