"""`create deployment`, `job`, `cronjob`."""

from __future__ import annotations

import re

import click

from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman_cli.commands.objects.generators import AsyncBuilder, generator, meta
from steersman_cli.framework.options import list_option
from steersman_cli.framework.session import Session, single_target

INSTANTIATE_ANNOTATION = "cronjob.kubernetes.io/instantiate"


def container_name(image: str) -> str:
    """Derive a container name from an image. A name that needs sanitizing gets a random suffix to keep it unique."""
    name = re.split("[:@]", image.rpartition("/")[2])[0]
    if "_" not in name and "." not in name:
        return name
    return f"{re.sub('[_.]', '-', name)}-{SystemEntropy().suffix()}"


def _container(name: str, image: str, command: list[str]) -> Document:
    return {"name": name, "image": image, "resources": {}} | ({"command": command} if command else {})


@generator("deployment", failure="failed to create deployment", command=True)
@list_option("--image", "images", required=True, text="Image to run. Repeat it for a pod with several containers.")
@click.option("-r", "--replicas", default=1, show_default=True, help="Number of replicas.")
@click.option("--port", default=-1, help="Port that the first container exposes.")
def deployment(name: str, images: tuple[str, ...], replicas: int, port: int, command: list[str]) -> Document:
    """Create a Deployment.

    \b
    Examples:
      steer create deployment web --image nginx --replicas 3
    """
    if len(images) > 1 and command:
        raise click.ClickException("cannot specify multiple --image options and command")
    labels = {"app": name}
    containers = [_container(container_name(image), image, command) for image in images]
    if port >= 0:
        containers[0]["ports"] = [{"containerPort": port}]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": meta(name, labels=labels),
        "spec": {
            "replicas": replicas,
            "selector": {"matchLabels": labels},
            "strategy": {},
            "template": {"metadata": {"creationTimestamp": None, "labels": labels}, "spec": {"containers": containers}},
        },
        "status": {},
    }


def _job_template(name: str, image: str, command: list[str], restart: str) -> Document:
    pod = {"containers": [_container(name, image, command)], "restartPolicy": restart}
    return {"template": {"metadata": {"creationTimestamp": None}, "spec": pod}}


@generator("job", failure="failed to create job", command=True)
@click.option("--image", default="", help="Image for the container.")
@click.option(
    "--from", "origin", default="", metavar="cronjob/NAME", help="Create the Job from this CronJob's template."
)
def job(name: str, image: str, origin: str, command: list[str]) -> Document | AsyncBuilder:
    """Create a Job.

    \b
    Examples:
      steer create job hello --image busybox -- echo hello
      steer create job backup-now --from cronjob/backup
    """
    if bool(image) == bool(origin):
        raise click.ClickException("either --image or --from must be specified")
    document: Document = {"apiVersion": "batch/v1", "kind": "Job", "metadata": meta(name), "status": {}}
    if image:
        return {**document, "spec": _job_template(name, image, command, "Never")}
    if command:
        raise click.ClickException("cannot specify --from and command")

    async def ask(session: Session, client: AsyncClient) -> Document:
        return {**document, **await job_from_cronjob(session, client, name, origin)}

    return ask


async def job_from_cronjob(session: Session, client: AsyncClient, name: str, origin: str) -> Document:
    """Build a Job's metadata and spec from a CronJob's template."""
    target, owner = await single_target(session, client, [origin])
    cron_job = await client.get(target.key, owner, session.namespace, timeout=session.timeout)
    if target.info.kind != "CronJob":
        raise click.ClickException("from must be an existing cronjob")
    template = cron_job["spec"]["jobTemplate"]
    metadata = template.get("metadata") or {}
    job_metadata = meta(
        name,
        annotations={INSTANTIATE_ANNOTATION: "manual", **(metadata.get("annotations") or {})},
        labels=metadata.get("labels") or {},
        ownerReferences=[
            {
                "apiVersion": "batch/v1",
                "kind": "CronJob",
                "name": owner,
                "uid": cron_job["metadata"]["uid"],
                "controller": True,
            }
        ],
    )
    return {"metadata": job_metadata, "spec": template["spec"]}


@generator("cronjob", failure="failed to create cronjob", command=True)
@click.option("--image", required=True, help="Image for the container.")
@click.option("--schedule", required=True, help="Schedule in cron format, such as '0 4 * * *'.")
@click.option(
    "--restart",
    default="OnFailure",
    metavar="OnFailure|Never",
    help="Restart policy of the Job's pods.  [default: OnFailure]",
)
def cronjob(name: str, image: str, schedule: str, restart: str, command: list[str]) -> Document:
    """Create a CronJob.

    \b
    Examples:
      steer create cronjob tick --image busybox --schedule '*/5 * * * *' -- date
    """
    template = {"metadata": meta(name), "spec": _job_template(name, image, command, restart)}
    return {
        "apiVersion": "batch/v1",
        "kind": "CronJob",
        "metadata": meta(name),
        "spec": {"schedule": schedule, "jobTemplate": template},
        "status": {},
    }
