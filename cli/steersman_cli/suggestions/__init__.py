"""Suggests the cluster's kinds, names, namespaces and containers when a shell asks for completions.

Click completes commands and options. The meaning of an argument is inferred from its usage line, such as
`TYPE NAME…` or `POD | TYPE/NAME`, so a new command needs no code here. As with kubectl, any other value that is not
one of a few choices is completed as a file's name.
"""

from __future__ import annotations

from click.shell_completion import CompletionItem, ShellComplete, add_completion_class, get_completion_class

from steersman_cli.commands.completion import SHELLS
from steersman_cli.framework.arguments import GLOBAL
from steersman_cli.suggestions.line import parse


class _FromCluster(ShellComplete):
    """Adds the cluster's names to the completions of one of click's shells."""

    def get_completions(self, args: list[str], incomplete: str) -> list[CompletionItem]:
        if "--" in args:  # another program's command line
            return []
        prefix = ""  # zsh and fish replace the whole of --option=value
        if incomplete == "=":
            incomplete = ""
        elif incomplete.startswith("-") and "=" in incomplete:
            option, _, incomplete = incomplete.partition("=")
            args, prefix = [*args, option], f"{option}="
        line = parse(self.cli, args)
        if line.needs_cluster(incomplete):
            from steersman_cli.suggestions.cluster import from_cluster  # noqa: PLC0415 - it loads gRPC

            return [CompletionItem(prefix + name) for name in from_cluster(line, incomplete, self.prog_name)]
        if line.open_option in ("--config", "--kubeconfig"):
            return [CompletionItem(incomplete, type="file")]
        if line.open_option in GLOBAL:
            return []
        items = super().get_completions(line.without_globals, incomplete)
        return [CompletionItem(incomplete, type="file")] if not items and line.may_be_path(incomplete) else items


def extend_shells() -> None:
    """Replace click's completion classes. Call this before click answers a shell."""
    for shell in SHELLS:
        plain = get_completion_class(shell)
        assert plain is not None
        if not issubclass(plain, _FromCluster):
            add_completion_class(type(plain.__name__, (_FromCluster, plain), {}), shell)
