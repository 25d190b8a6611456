"""The flags that `package` commands share with `helm`.

These flags are declared because the reference lists them. New flags need no declaration: `passthrough.py` hands any
other flag to Helm.
"""

from __future__ import annotations

import math
from collections.abc import Callable

import click

from steersman_cli.framework.options import DRY_RUN_MODES, F, dry_run_flag, list_option, option_group, parse_pairs
from steersman_cli.framework.units import duration_option
from steersman_cli.packages.helm import Flags


def flag(*names: str, text: str) -> Callable[[F], F]:
    return click.option(*names, is_flag=True, help=text)


def _set_option(name: str, metavar: str, text: str) -> Callable[[F], F]:
    return click.option(name, multiple=True, metavar=metavar, help=f"{text} Can be repeated.")


def _file_option(name: str, text: str) -> Callable[[F], F]:
    return click.option(name, type=click.Path(exists=True, dir_okay=False, resolve_path=True), help=text)


access_options = option_group(
    click.option("--username", help="Username for the chart repository."),
    click.option("--password", help="Password for the chart repository."),
    flag("--pass-credentials", text="Send the credentials to all domains."),
    _file_option("--ca-file", "CA bundle that verifies the repository's certificate."),
    _file_option("--cert-file", "Client certificate for the repository."),
    _file_option("--key-file", "Key of the client certificate."),
    flag("--insecure-skip-tls-verify", text="Do not verify the repository's certificate."),
)
source_options = option_group(
    click.option("--repo", default="", metavar="URL", help="URL of the chart repository."),
    click.option("--version", default=None, help="Chart version or version range.  [default: the latest]"),
    flag("--devel", text="Consider pre-release versions too."),
    access_options,
    flag("--plain-http", text="Use HTTP for an OCI registry."),
    flag("--verify", text="Verify the chart's signature."),
    click.option("--keyring", metavar="FILE", help="Public keys for --verify.  [default: ~/.gnupg/pubring.gpg]"),
)
values_options = option_group(
    list_option(
        "-f",
        "--values",
        text="YAML file or URL with values, or - for standard input. Can be repeated, and the last takes precedence.",
    ),
    _set_option("--set", "A.B=C", "Set a value."),
    _set_option("--set-string", "A.B=C", "Set a string value."),
    _set_option("--set-file", "A.B=FILE", "Set a value to the contents of a file."),
    _set_option("--set-json", "A.B=JSON", "Set a JSON value, or merge a JSON object."),
    _set_option("--set-literal", "A.B=TEXT", "Set a string value that may contain commas and backslashes."),
)
schema_option = flag("--skip-schema-validation", text="Do not validate the values against values.schema.json.")
chart_options = option_group(
    source_options,
    values_options,
    schema_option,
    flag("--dependency-update", text="Download the chart's dependencies if they are missing."),
    flag("--enable-dns", text="Allow DNS lookups in templates."),
)
reuse_options = option_group(
    flag("--reuse-values", text="Start from the values of the previous revision."),
    flag("--reset-values", text="Start from the chart's default values, even if no values are given."),
    flag("--reset-then-reuse-values", text="Start from the new chart's defaults and the previously supplied values."),
)
hooks_option = flag("--no-hooks", text="Skip the chart's hooks.")
timeout_option = duration_option("--timeout", default="5m", text="How long to wait for resources and hooks.")
waiting_options = option_group(
    flag("--wait", text="Wait until all resources are ready or deleted. --wait=legacy waits as Helm 3 did."),
    click.option(
        "--wait-strategy", type=click.Choice(["watcher", "legacy", "hookOnly"]), hidden=True, help="See --wait."
    ),
    timeout_option,
    hooks_option,
)
applying_options = option_group(
    waiting_options,
    flag("--wait-for-jobs", text="With --wait, also wait until all Jobs have completed."),
    flag("--force-replace", "--force", text="Replace resources instead of patching them. Needs --server-side=false."),
    flag("--force-conflicts", text="Overwrite fields that other field managers own."),
    click.option(
        "--server-side",
        type=click.Choice(["true", "false", "auto"]),
        default="auto",
        help="Whether to use server-side apply.  [default: yes for a new release, otherwise as before]",
    ),
    dry_run_flag("Simulate the command. With --dry-run=client, templates cannot look up objects."),
    click.option("--dry-run-strategy", type=click.Choice(DRY_RUN_MODES), hidden=True, help="See --dry-run."),
)
revision_options = option_group(
    click.option(
        "--history-max",
        type=click.IntRange(0),
        default=10,
        envvar="HELM_MAX_HISTORY",
        show_default=True,
        help="Number of revisions to keep. 0 keeps all.",
    ),
    flag("--cleanup-on-fail", text="If the command fails, delete the resources that it created."),
)
installing_options = option_group(
    chart_options,
    applying_options,
    flag(
        "--atomic",
        "--rollback-on-failure",
        "rollback_on_failure",
        text="Roll back the changes if the operation fails. Implies --wait.",
    ),
    flag("--create-namespace", text="Create the release's namespace if it does not exist."),
    flag("--take-ownership", text="Adopt existing resources, even those of another release."),
    flag("--skip-crds", text="Do not install the chart's crds/ directory."),
    flag("--disable-openapi-validation", text="Do not validate the manifests against the OpenAPI schema."),
    flag("--render-subchart-notes", text="Include the notes of subcharts."),
    flag("--hide-notes", text="Do not print the chart's notes."),
    flag("--hide-secret", text="With --dry-run, do not print Secrets."),
    click.option("--description", help="Description of the revision."),
    list_option("-l", "--labels", metavar="KEY=VALUE", text="Labels of the release. Can be repeated."),
    click.option("--post-renderer", metavar="PLUGIN", help="Helm plug-in that changes the manifests."),
    click.option("--post-renderer-args", multiple=True, help="Argument for the post-renderer. Can be repeated."),
)


def helm_flags(parameters: Flags) -> Flags:
    """Convert the parameters of a command that changes a release to the values that Helm takes."""
    flags = dict(parameters)
    flags["timeout"] = f"{math.ceil(flags['timeout'])}s"
    if "wait" in flags:
        flags["wait"] = flags.pop("wait_strategy") or ("watcher" if flags["wait"] else "hookOnly")
    if "dry_run_strategy" in flags:
        flags["dry_run"] = flags.pop("dry_run_strategy") or ("server" if flags["dry_run"] else "none")
    if flags.get("server_side") == "auto":  # the default, which `helm install` does not accept by name
        flags["server_side"] = None
    parse_pairs(",".join(flags.get("labels", ())))  # refuses a label without a value
    return flags
