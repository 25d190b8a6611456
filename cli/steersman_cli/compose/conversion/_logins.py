"""Turns the secret that a host's `login` names into the Secret that the proxies read."""

from __future__ import annotations

import base64
import re
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion._isolation import Labelled

_KEY: Final = "auth"  # as for ingress-nginx
_HASH: Final = re.compile(
    r"\$2[aby]\$[0-9]{2}\$[./A-Za-z0-9]{53}"  # bcrypt
    r"|\$(?:apr1|1|5|6|y)\$(?:[^$\s]+\$){1,2}[./A-Za-z0-9]{22,86}"
    r"|\{SHA\}[+/A-Za-z0-9]{27}="
)


def secret_name(login: str) -> str:
    """No name from a Compose file has a dot, so this differs from the Secret that a container mounts."""
    return f"{object_name(login)}.login"


def secret(login: str, definitions: Document, labelled: Labelled) -> Document:
    """Build the Secret for one of the project's secrets. Raises ValueError, whose message has no password."""
    users = []
    for number, line in enumerate(_text(login, definitions.get(login)).splitlines(), 1):
        if not line.strip() or line.lstrip().startswith("#"):
            continue
        user, password_hash, *_ = *line.strip().split(":"), ""
        if not user or not _HASH.fullmatch(password_hash):
            raise ValueError(
                f"line {number} of secret {login} is not USER:HASH. Write it with `htpasswd -nB USER`. In a Compose "
                "file, double each $, and in .env, put the value in single quotes"
            )
        users.append(f"{user}:{password_hash}\n")
    if not users:
        raise ValueError(f"secret {login} has no user: add one with `htpasswd -nB USER`")
    data = {_KEY: base64.b64encode("".join(users).encode()).decode()}
    return labelled("v1", "Secret", secret_name(login)) | {"data": data}


def _text(login: str, definition: Document | None) -> str:
    if definition is None:
        raise ValueError(f"login names the secret {login}, which the top-level key `secrets` lacks")
    if "content" in definition:
        return str(definition["content"])
    if "environment" in definition:
        raise ValueError(f"secret {login} uses the environment variable {definition['environment']}, which is not set")
    if "file" not in definition:
        raise ValueError(f"secret {login} must come from a `file` or from the `environment`")
    try:
        return Path(definition["file"]).read_text(encoding="utf-8-sig")
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "it is not UTF-8 text"
        raise ValueError(f"cannot read secret {login} from {definition['file']}: {reason}") from None
