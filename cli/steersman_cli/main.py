"""`steer`: Steersman's command line.

Commands live in modules that are imported when they are called, so that `steer` itself starts quickly. Other
distributions add commands through entry points (`framework/groups.py`).
"""

from __future__ import annotations

import os
import sys
from pathlib import Path
from typing import Any

import click

from steersman._contexts import kubectl_files
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman_cli.framework.arguments import FOREIGN_SYNTAX, reorder_arguments
from steersman_cli.framework.groups import ExtensibleGroup
from steersman_cli.framework.options import ignored_option
from steersman_cli.framework.process import completion_variable, run_process
from steersman_cli.framework.session import Session, default_kubeconfig
from steersman_cli.framework.units import duration_option

# command -> its module
COMMANDS = {
    "annotate": "objects.label",
    "api-resources": "objects.discovery",
    "api-versions": "objects.discovery",
    "apply": "objects.apply",
    "attach": "containers.attach",
    "auth": "access.auth",
    "autoscale": "workloads.autoscale",
    "backup": "admin.backup",
    "certificate": "access.certificates",
    "cluster": "admin.cluster",
    "cluster-info": "objects.discovery",
    "completion": "completion",
    "compose": "apps.compose",
    "config": "access.config",
    "cordon": "admin.drain",
    "cp": "containers.cp",
    "create": "objects.create",
    "debug": "containers.debug",
    "delete": "objects.delete",
    "describe": "objects.describe",
    "diff": "insight.diff",
    "doctor": "admin.doctor",
    "drain": "admin.drain",
    "edit": "objects.edit",
    "envtest": "apps.envtest",
    "events": "objects.events",
    "exec": "containers.exec",
    "explain": "objects.explain",
    "expose": "workloads.expose",
    "get": "objects.get",
    "history": "insight.diff",
    "image": "apps.image",
    "ingress": "apps.ingress",
    "kubeconfig": "access.kubeconfig",
    "label": "objects.label",
    "logs": "containers.logs",
    "migrate": "admin.migrate",
    "node": "admin.node",
    "package": "apps.package",
    "patch": "objects.patch",
    "policy": "insight.policy",
    "port-forward": "containers.portforward",
    "replace": "objects.apply",
    "replay": "insight.replay",
    "report": "insight.report",
    "rollout": "workloads.rollout",
    "run": "containers.run",
    "scale": "workloads.scale",
    "set": "objects.set",
    "taint": "admin.taint",
    "test-cluster": "apps.testcluster",
    "token": "admin.cluster",
    "top": "containers.top",
    "trace": "insight.trace",
    "ui": "insight.ui",
    "uncordon": "admin.drain",
    "undo": "insight.undo",
    "user": "access.user",
    "version": "admin.cluster",
    "volume": "admin.volume",
    "wait": "objects.wait",
    "whatif": "insight.whatif",
    "why": "insight.why",
}

# The headings of `steer --help`, after kubectl's. Plug-ins, such as `lab`, are listed only where installed.
SECTIONS = {
    "Basic commands": ("create", "expose", "run", "set", "explain", "get", "edit", "delete"),
    "Deploy commands": ("compose", "apply", "rollout", "scale", "autoscale", "image", "package"),
    "Commands for servers": (
        "cluster",
        "cluster-info",
        "user",
        "token",
        "certificate",
        "node",
        "volume",
        "backup",
        "migrate",
        "monitoring",
        "top",
        "cordon",
        "uncordon",
        "drain",
        "taint",
    ),
    "Commands for labs and tests": ("lab", "drill", "test-cluster", "envtest"),
    "Troubleshooting and debugging commands": (
        "doctor",
        "why",
        "ui",
        "describe",
        "events",
        "logs",
        "attach",
        "exec",
        "port-forward",
        "cp",
        "debug",
        "auth",
        "report",
        "replay",
    ),
    "Change commands": ("diff", "whatif", "history", "trace", "undo"),
    "Advanced commands": ("patch", "replace", "wait", "policy", "ingress"),
    "Settings commands": ("label", "annotate", "config", "kubeconfig", "completion"),
    "Information commands": ("api-resources", "api-versions", "version"),
}

# what users of minikube, Vagrant, Compose and Helm type -> our commands for it
SUGGESTIONS = {
    "dashboard": ("ui",),
    "helm": ("package",),
    "status": ("cluster status", "lab status"),
    "up": ("lab up", "compose up"),
}

NOT_IN_LIGHT = ("rich", "zstandard")  # the client's dependencies that the light installation leaves out


class _Steer(ExtensibleGroup):
    """Reads command lines as users of kubectl write them."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        return super().parse_args(ctx, reorder_arguments(self, ctx, args))


@click.group(
    cls=_Steer,
    modules=COMMANDS,
    sections=SECTIONS,
    suggestions=SUGGESTIONS,
    extensions="steersman.commands",
    server_commands=("drill", "lab", "monitoring"),
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 120},
)
@click.option("-n", "--namespace", default="", help="Namespace for this request.  [default: the current context's]")
@click.option(
    "--cluster", default="", help="Name of a cluster in the configuration file.  [default: the current context]"
)
@click.option(
    "--config",
    type=click.Path(path_type=Path),
    help="Path of the configuration file.  [default: $STEERSMAN_CONFIG or ~/.steersman/config.yaml]",
)
@click.option(
    "--kubeconfig",
    type=click.Path(path_type=Path, exists=True, dir_okay=False),
    help="Use this kubeconfig instead of the configuration file.",
)
@click.option(
    "--context",
    default="",
    help="Use this context of the kubeconfig. Without --kubeconfig, reads $KUBECONFIG or ~/.kube/config.",
)
@click.option(
    "--user",
    "login",
    default="",
    metavar="NAME",
    help="With --kubeconfig or --context, log in as this user of the kubeconfig.",
)
@click.option(
    "--as",
    "user",
    default="",
    metavar="USER",
    help="User to impersonate. For a service account, use system:serviceaccount:NAMESPACE:NAME.",
)
@click.option("--as-group", "groups", multiple=True, metavar="GROUP", help="Group to impersonate. Can be repeated.")
@click.option("--as-uid", "uid", default="", metavar="UID", help="UID to impersonate.")
@click.option("-s", "--server", default="", metavar="URL", help="Use this API server, such as https://HOST:6443.")
@click.option("--token", default="", help="Log in with this bearer token.")
@click.option("--client-certificate", default="", metavar="FILE", help="Log in with this certificate.")
@click.option("--client-key", default="", metavar="FILE", help="Private key for --client-certificate.")
@click.option("--certificate-authority", default="", metavar="FILE", help="Verify the server with this CA.")
@click.option("--tls-server-name", default="", metavar="NAME", help="Expect this name in the server's certificate.")
@click.option(
    "--insecure-skip-tls-verify", is_flag=True, help="Do not verify the server. Others can then intercept requests."
)
@duration_option("--request-timeout", default="30", text="How long to wait for a single request, such as 5, 30s or 2m.")
@click.option("--warnings-as-errors", is_flag=True, help="Exit with 1 if the server sends a warning.")
@ignored_option("--cache-dir")
@ignored_option("--disable-compression", is_flag=True)
@click.pass_context
def steer(
    ctx: click.Context,
    /,
    namespace: str,
    cluster: str,
    config: Path | None,
    kubeconfig: Path | None,
    context: str,
    request_timeout: float,
    user: str,
    groups: tuple[str, ...],
    uid: str,
    login: str,
    warnings_as_errors: bool,
    **overrides: Any,
) -> None:
    """Control Steersman clusters. Most commands work like kubectl's.

    \b
    Start a cluster:
      steer cluster init       # install a cluster on this server
      steer lab up             # or start a lab on this machine, to learn and develop

    \b
    Run something:
      steer compose up -d      # a Compose project
      steer apply -f web.yaml  # a manifest, or a directory of them
      steer create deployment web --image nginx
      steer get pods

    \b
    Find out what is wrong:
      steer why                # explain each problem, and how to fix it
      steer logs deploy/web
      steer doctor             # check this machine and the cluster
      steer ui                 # open the dashboard

    Run `steer COMMAND --help` for a command's options and examples.
    """
    if not request_timeout:
        raise click.UsageError("--request-timeout must be a positive duration such as 5, 30s or 2m")
    if ctx.info_name == "kubectl" and not config and ctx.invoked_subcommand == "config":
        if cluster or login or any(overrides.values()):
            raise click.UsageError("this link to steer changes only a context's namespace: edit the kubeconfig instead")
        config = kubeconfig or Path(kubectl_files())
    elif ctx.info_name == "kubectl" and not config:
        from steersman_cli.commands.access.overrides import as_kubectl  # noqa: PLC0415 - seldom needed

        config, cluster = as_kubectl(kubeconfig, context, cluster=cluster, user=login), context
    elif kubeconfig or context:
        if config or cluster:
            raise click.UsageError("--kubeconfig and --context cannot be combined with --config or --cluster")
        config, cluster = kubeconfig or default_kubeconfig(), context
        if login:
            from steersman_cli.commands.access.overrides import with_entries  # noqa: PLC0415 - seldom needed

            config = with_entries(config, context, user=login)
    elif login:
        raise click.UsageError("--user names a user of a kubeconfig, and needs --kubeconfig or --context")
    if warnings_as_errors and ctx.invoked_subcommand in FOREIGN_SYNTAX:
        raise click.UsageError(f"--warnings-as-errors does not work with `{ctx.invoked_subcommand}`")
    acting = (("user", user), *(("group", group) for group in groups), ("uid", uid))
    ctx.obj = Session(
        cluster=cluster,
        namespace=namespace,
        config=config,
        timeout=request_timeout,
        acting=tuple((f"impersonate-{part}", value) for part, value in acting if value),
        has_connection_flags=any(overrides.values()),
    )
    if flags := [f"--{name.replace('_', '-')}" for name, value in overrides.items() if value]:
        from steersman_cli.commands.access.overrides import Overrides, override_connection  # noqa: PLC0415 - seldom needed

        override_connection(ctx.obj, Overrides(**overrides), ", ".join(flags))


@steer.result_callback()
def _fail_on_warnings(code: object, /, warnings_as_errors: bool, **_options: Any) -> object:
    if warnings_as_errors:
        from steersman_cli.framework.output import WARNING_COUNT  # noqa: PLC0415 - not every command needs the module

        if count := click.get_current_context().meta.get(WARNING_COUNT):
            raise click.ClickException(f"{count} {'warning' if count == 1 else 'warnings'} received")
    return code


def main() -> None:
    """Run this process's command line."""
    sys.exit(run_process(lambda words, name: run(words, name, may_use_sudo=True)))


def run(words: list[str], name: str = "steer", *, may_use_sudo: bool = False) -> int:
    """Run a command line, and return its exit code. A failure is printed and gives 1. An interrupt gives 130."""
    if completion_variable(name) in os.environ:
        from steersman_cli.suggestions import extend_shells  # noqa: PLC0415 - only a shell's <TAB> needs it

        extend_shells()
    try:
        code = steer.main(args=words, prog_name=name, standalone_mode=False)
    except click.exceptions.NoArgsIsHelpError as usage:  # a group without a subcommand, such as `steer config`
        click.echo(usage.message)
        return 0
    except (click.exceptions.Abort, KeyboardInterrupt):
        return 130
    except Exception as error:
        return _report_failure(_try_sudo(error, words) if may_use_sudo else error)
    return code if isinstance(code, int) else 0


def _try_sudo(error: Exception, words: list[str]) -> Exception:
    """Replace this process with sudo if the command needs root. Otherwise return the error to report."""
    from steersman_cli.machine import sudo  # noqa: PLC0415

    if isinstance(error, sudo.NeedsRootError):
        try:
            sudo.run_again(error, words)
        except (click.ClickException, OSError) as obstacle:
            return obstacle
    return error


def _report_failure(error: Exception) -> int:
    from steersman_cli.framework.errors import print_errors  # noqa: PLC0415
    from steersman_storage.errors import OperationError  # noqa: PLC0415 - not needed unless something failed

    if isinstance(error, ModuleNotFoundError) and (package := (error.name or "").partition(".")[0]) in NOT_IN_LIGHT:
        error = click.ClickException(f"this command needs the Python package {package}: run `pip install {package}`")
    if not isinstance(error, ApiError | click.ClickException | ConfigError | OperationError | OSError | ValueError):
        raise error
    print_errors(error)
    return 1


if __name__ == "__main__":
    main()
