"""`create`: objects from manifests, or by the generators of its subcommands."""

from __future__ import annotations

import click

from steersman.cli.apply import VALIDATIONS, validate_option
from steersman.cli.documents import yaml_text
from steersman.cli.edit import edited
from steersman.cli.groups import LazyGroup
from steersman.cli.manifests import check_namespace, files_option, parsed, read_manifests, recursive_option
from steersman.cli.session import Session
from steersman.cli.writes import WriteOptions, each, writes
from steersman.client import AsyncClient

GENERATORS = {
    "clusterrole": "generators.access",
    "clusterrolebinding": "generators.access",
    "configmap": "generators.settings",
    "cronjob": "generators.workloads",
    "deployment": "generators.workloads",
    "ingress": "generators.services",
    "job": "generators.workloads",
    "namespace": "generators.policies",
    "poddisruptionbudget": "generators.policies",
    "priorityclass": "generators.policies",
    "quota": "generators.policies",
    "role": "generators.access",
    "rolebinding": "generators.access",
    "secret": "generators.settings",
    "service": "generators.services",
    "serviceaccount": "generators.access",
    "token": "generators.access",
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
@writes("steer-create", save_config=True)
@validate_option
@click.option("--edit", is_flag=True, help="Open them in $EDITOR first.")
@click.pass_context
def create(
    context: click.Context, files: tuple[str, ...], recursive: bool, how: WriteOptions, validate: str, edit: bool
) -> int:
    """Create objects from manifests with -f, or with a subcommand: `steer create deployment web --image …`."""
    if context.invoked_subcommand:
        return 0
    session: Session = context.obj
    found = read_manifests(files, recursive=recursive)
    if edit:
        text = edited("---\n".join(yaml_text(manifest.document) for manifest in found))
        found = list(parsed("the edited file", text))

    async def work(client: AsyncClient) -> int:
        for manifest in found:
            check_namespace(session, manifest.document)
        return await each(
            (
                f'error when creating "{manifest.source}"',
                how.create(session, client, manifest.document, validation=VALIDATIONS[validate]),
            )
            for manifest in found
        )

    return session.run(work)
