"""`policy`: test Python policies on a copy of the cluster, and install them."""

from __future__ import annotations

from collections import Counter
from pathlib import Path
from typing import Any, Final

import click

from steersman._policyfile import DEFAULT_MEMORY_MIB, policy_functions
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.simulation import Simulation, simulate
from steersman.texts import read_text
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import simulation_pb2
from steersman_cli.commands.insight.whatif import lines_of
from steersman_cli.framework.groups import LazyGroup
from steersman_cli.framework.options import dry_run_flag
from steersman_cli.framework.output import DATA_FORMATS, format_option, print_data, print_line
from steersman_cli.framework.session import Session
from steersman_cli.framework.units import FLOAT_SECONDS, MEBIBYTES
from steersman_common.pythonpolicies import FAILURE, admission_functions, unknown_resources

MAX_OBJECTS_TESTED: Final = 500  # per kind
SERVER_METADATA: Final = ("uid", "resourceVersion", "creationTimestamp", "generation", "managedFields", "selfLink")


@click.group(cls=LazyGroup)
def policy() -> None:
    """Manage policies written in Python.

    See docs/guides/policies.md.

    \b
    Examples:
      steer policy apply require_owner.py
    """


@policy.command()
@click.argument("file", type=click.Path(path_type=Path, dir_okay=False, exists=True))
@click.option("--name", default="", help="Name of the policy.  [default: derived from the file name]")
@click.option(
    "--timeout", type=FLOAT_SECONDS, default=1.0, show_default=True, help="Time limit for each function call."
)
@click.option(
    "--memory",
    type=MEBIBYTES,
    default=DEFAULT_MEMORY_MIB,
    show_default=True,
    help="Memory limit for the policy's process, such as 1Gi. A number means MiB.",
)
@dry_run_flag("Test the policy on a copy of the cluster without installing it.")
@format_option
@click.pass_obj
def apply(session: Session, file: Path, name: str, timeout: float, memory: int, dry_run: bool, output: str) -> None:
    """Test a Python policy on a copy of the cluster, then install it.

    \b
    Examples:
      steer policy apply require_owner.py --dry-run
      steer policy apply require_owner.py
    """
    source = read_text(file)
    name = name or file.stem.replace("_", "-").lower()
    document = {
        "apiVersion": "steersman.io/v1",
        "kind": "PythonPolicy",
        "metadata": {"name": name},
        "spec": {
            "source": source,
            "functions": policy_functions(name, source, memory),
            "timeoutSeconds": timeout,
            "memoryMiB": memory,
        },
    }

    async def work(client: AsyncClient) -> tuple[Counter[str], simulation_pb2.Forecast]:
        if unknown := next(unknown_resources(document, await client.kinds()), None):
            raise click.ClickException(f"the policy was not applied because {unknown}")
        async with simulate(client) as copy:
            await copy.client.apply(document, check=True)
            refused = await count_rejections(copy, document)
            forecast = await copy.foretell()
        for failure in forecast.failed_policies:
            if failure.name == name:
                raise click.ClickException(f"the policy was not applied because {failure.reason}")
        if not dry_run:
            await client.apply(document, check=True)
        return refused, forecast

    refused, forecast = session.run(work)
    done = "tried" if dry_run else "applied"
    if output in DATA_FORMATS:
        functions = document["spec"]["functions"]  # type: ignore[index]
        print_data(output, {"name": name, "done": done, "functions": functions, "refused": dict(refused)})
        return
    print_line(f"pythonpolicy.steersman.io/{name} applied{' (dry run)' if dry_run else ''}")
    for reason, count in refused.most_common():
        print_line(f"{count} existing objects would be rejected if they were created now: {reason}")
    created = [item for item in forecast.made if item.kind != "PythonPolicy"]
    if created:
        print_line("The policy creates:")
        policy_forecast = simulation_pb2.Forecast(revision=forecast.revision, seconds=forecast.seconds, made=created)
        for line in list(lines_of(policy_forecast, session.namespace))[:-1]:
            print_line(f"  {line}")


async def count_rejections(copy: Simulation, document: Document) -> Counter[str]:
    """Count the existing objects that the policy would reject, by reason. Raises click.ClickException if the policy
    fails.
    """
    functions = admission_functions(document)
    refused: Counter[str] = Counter()
    for resource in sorted({resource for function in functions for resource in function.get("resources", ())}):
        page = await copy.client.list(resource, limit=MAX_OBJECTS_TESTED)
        if page.continue_token:
            print_line(
                f"Warning: only the first {MAX_OBJECTS_TESTED} {resource} are tested. The policy may reject others.",
                err=True,
            )
        for item in page.items:
            try:
                await _dry_run_create(copy.client, item)
            except ApiError as error:
                for cause in error.causes:
                    if cause.reason == "PythonPolicy":
                        refused[cause.message] += 1
                    elif (failure := FAILURE.match(cause.message)) and failure["policy"] == document["metadata"][
                        "name"
                    ]:
                        raise click.ClickException(
                            f"the policy was not applied because it fails on {resource}: {cause.message}"
                        ) from None
    return refused


async def _dry_run_create(client: AsyncClient, item: dict[str, Any]) -> None:
    """Create a copy of an object in a dry run. Raises ApiError."""
    metadata = {key: value for key, value in item["metadata"].items() if key not in (*SERVER_METADATA, "name")}
    metadata["generateName"] = f"{item['metadata']['name'][:50]}-"
    document = {**item, "metadata": metadata}
    document.pop("status", None)
    request = client.create_request(document, metadata.get("namespace", ""))
    request.options.dry_run = True
    request.options.field_validation = pb.WriteOptions.IGNORE
    await client.transport.unary("Objects", "Create", request)
