"""Reads the keys of Uncloud that stand for ordinary ones: `x-machines`, and `secret://NAME` as a variable's value.

Its other keys are `x-ports` and `x-caddy` (`conversion/_hosts.py`), `x-pre_deploy` (`_derived.py`), `x-context`
(`commands/apps/compose/selection.py`), and `x-command` of a secret, which docker-compose refuses.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from steersman.document import Document

MACHINES: Final = "x-machines"
COMMAND: Final = "x-command"
HOOK_VARIABLE: Final = "UNCLOUD_HOOK_PRE_DEPLOY"  # set in the container of `x-pre_deploy`
SECRET_PREFIX: Final = "secret://"  # noqa: S105 - no password


class DefinitionError(ValueError):
    """A key has an invalid value."""

    def __init__(self, path: tuple[str, ...], problem: str) -> None:
        super().__init__(f"{'.'.join(path)}: {problem}")
        self.path = path


def with_machines(path: tuple[str, ...], service: Document) -> Document:
    """Replace a service's `x-machines` by a placement constraint. Raises DefinitionError."""
    service = dict(service)
    value = service.pop(MACHINES, None)
    if value in (None, []):
        return service
    names = value.split(",") if isinstance(value, str) else value
    if not isinstance(names, list) or not all(isinstance(name, str) and name.strip() for name in names):
        raise DefinitionError((*path, MACHINES), "it must be a node's name, or a list of names")
    deploy = service.get("deploy") or {}
    placement = deploy.get("placement") or {}
    constraints = [*(placement.get("constraints") or ()), f"node.hostname == {','.join(map(str.strip, names))}"]
    return service | {"deploy": deploy | {"placement": placement | {"constraints": constraints}}}


def secret_references(service: Document) -> Iterator[tuple[str, str]]:
    """Yield each variable that names a secret, with that name."""
    for variable, value in (service.get("environment") or {}).items():
        if isinstance(value, str) and value.startswith(SECRET_PREFIX) and value != SECRET_PREFIX:
            yield variable, value.removeprefix(SECRET_PREFIX)


def with_secret_values(service: Document, secrets: Mapping[str, Document], variables: Mapping[str, str]) -> Document:
    """Replace the references to those of the `secrets` that come from a file or a variable. Raises ValueError.

    As with Uncloud, a file's last newline is part of the value. The conversion refuses the references that remain.
    """
    values = {}
    for variable, name in secret_references(service):
        secret = secrets.get(name) or {}
        if COMMAND in secret or secret.get("driver") or secret.get("external"):
            continue
        if secret.get("environment"):
            if secret["environment"] not in variables:
                raise ValueError(
                    f"secret {name} uses the environment variable {secret['environment']}, which is not set"
                )
            values[variable] = variables[secret["environment"]]
        elif secret.get("file"):
            try:
                values[variable] = Path(secret["file"]).read_bytes().decode()
            except (OSError, UnicodeDecodeError) as error:
                reason = error.strerror if isinstance(error, OSError) else "a variable needs UTF-8 text"
                raise ValueError(f"cannot read secret {name} from {secret['file']}: {reason}") from None
    return service | {"environment": service["environment"] | values} if values else service
