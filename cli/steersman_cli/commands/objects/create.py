"""`create`: create objects from manifests, or with a generator subcommand."""

from __future__ import annotations

import click

from steersman.client import AsyncClient
from steersman_cli.commands.objects.get import selector_option
from steersman_cli.commands.objects.writes import WriteOptions, run_all, write_options
from steersman_cli.framework.editor import line_endings_option, run_editor, save_rejected_edit
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.manifests import (
    Manifest,
    check_namespace,
    files_option,
    parse_manifests,
    read_manifests,
    recursive_option,
)
from steersman_cli.framework.rawoption import raw_option
from steersman_cli.framework.session import Session
from steersman_cli.framework.yamltext import yaml_text

GENERATORS = {
    "clusterrole": "objects.generators.access",
    "clusterrolebinding": "objects.generators.access",
    "configmap": "objects.generators.settings",
    "cronjob": "objects.generators.workloads",
    "deployment": "objects.generators.workloads",
    "ingress": "objects.generators.services",
    "job": "objects.generators.workloads",
    "namespace": "objects.generators.policies",
    "poddisruptionbudget": "objects.generators.policies",
    "priorityclass": "objects.generators.policies",
    "quota": "objects.generators.policies",
    "role": "objects.generators.access",
    "rolebinding": "objects.generators.access",
    "secret": "objects.generators.settings",
    "service": "objects.generators.services",
    "serviceaccount": "objects.generators.access",
    "token": "objects.generators.access",
}
ALIASES = {
    "cj": "cronjob",
    "cm": "configmap",
    "deploy": "deployment",
    "ing": "ingress",
    "ns": "namespace",
    "pc": "priorityclass",
    "pdb": "poddisruptionbudget",
    "resourcequota": "quota",
    "sa": "serviceaccount",
    "svc": "service",
}


@click.group(cls=LazyGroup, modules=GENERATORS, aliases=ALIASES, invoke_without_command=True)
@files_option
@recursive_option
@write_options("steer-create", save_config=True, validate=True)
@selector_option
@line_endings_option
@click.option("--edit", is_flag=True, help="Edit the manifests in $EDITOR before creating the objects.")
@raw_option("POST")
@click.pass_context
def create(
    context: click.Context,
    files: tuple[str, ...],
    recursive: bool,
    write_flags: WriteOptions,
    selector: str,
    crlf: bool,
    edit: bool,
) -> int:
    """Create objects from manifests, or with a subcommand.

    \b
    Examples:
      steer create -f web.yaml
      steer create deployment web --image nginx
    """
    if context.invoked_subcommand:
        return 0
    session: Session = context.obj
    manifests = read_manifests(files, recursive=recursive, selector=selector)
    if not manifests:
        raise click.ClickException("no objects passed to create")
    if not edit:
        return _create_all(session, manifests, write_flags)
    text = run_editor("---\n".join(yaml_text(manifest.document) for manifest in manifests), crlf=crlf)
    code = 1
    try:
        code = _create_all(session, list(parse_manifests("the edited file", text)), write_flags)
    finally:
        if code:
            save_rejected_edit(text)
    return code


def _create_all(session: Session, manifests: list[Manifest], write_flags: WriteOptions) -> int:
    async def work(client: AsyncClient) -> int:
        for manifest in manifests:
            check_namespace(session, manifest.document)
        return await run_all(
            (
                f'error when creating "{manifest.source}"',
                write_flags.create(session, client, manifest.document),
            )
            for manifest in manifests
        )

    return session.run(work)
