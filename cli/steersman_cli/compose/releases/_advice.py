"""The Compose commands that messages advise. Pure."""

from __future__ import annotations

from steersman_cli.compose.conversion._claims import object_name
from steersman_common.text.shell import shell_command


def compose_command(project: str, namespace: str, template: str, *values: object) -> str:
    """Return a command that acts on this project in any directory. `template` is what follows `steer compose`."""
    if namespace == object_name(project):
        start = shell_command("steer compose -p {}", project)
    else:
        start = shell_command("steer -n {} compose -p {}", namespace, project)
    return f"{start} {shell_command(template, *values)}"
