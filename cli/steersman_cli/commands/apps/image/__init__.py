"""`image`: manage the images in the cluster's built-in registry."""

from __future__ import annotations

from typing import Any, Final

import click

from steersman_cli.framework.groups import LazyGroup

# command -> its module
COMMANDS: Final = {
    "build": "building",
    "list": "tags",
    "load": "archives",
    "ls": "tags",
    "pull": "registries",
    "push": "registries",
    "remove": "tags",
    "rm": "tags",
    "rollback": "tags",
    "save": "archives",
    "tag": "tags",
}


class _Image(LazyGroup):
    def resolve_command(self, ctx: click.Context, args: list[str]) -> Any:
        """Report an unknown command as click's own groups do. They suggest only commands that are loaded."""
        if args[0] not in COMMANDS:
            self.commands = {name: command for name in COMMANDS if (command := self.get_command(ctx, name))}
        return click.Group.resolve_command(self, ctx, args)


@click.group(cls=_Image, modules={command: f"apps.image.{module}" for command, module in COMMANDS.items()})
def image() -> None:
    """Build and manage images in the cluster's built-in registry.

    Pods can use these images by name, without an external registry.

    An administrator's images are cluster-wide, unless --namespace is given. Other users' images belong to their
    namespace, and only the pods there can run them.

    \b
    Examples:
      steer image build -t web:v1 .
      steer image list
    """
