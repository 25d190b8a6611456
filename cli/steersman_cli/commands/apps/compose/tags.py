"""Points image tags back after `up` has refused a release, or has taken it back.

Pods of version 0.8.0 and earlier name only the tag, and so would start the refused image at their next restart. A later
`up` or `rollout restart` would too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager

import click

from steersman.errors import ApiError
from steersman_cli.commands.apps.compose.invocation import Invocation, say
from steersman_cli.compose.conversion.convert import image_of
from steersman_cli.compose.releases import _images, _pinning, _states
from steersman_cli.framework.output import print_warnings
from steersman_common.images.reference import parse, short_digest
from steersman_common.pods import compose
from steersman_common.text.shell import shell_command


@contextmanager
def restored_on_failure(invocation: Invocation, services: Sequence[str]) -> Iterator[None]:
    """Surround the builds and the start of some services. An interruption counts as a failure."""
    before = invocation.run(lambda client: invocation.remover(client).services())
    tagged = _digests(invocation)
    try:
        yield
    except BaseException:
        if invocation.is_released:  # an attached `up` ends much later, when someone else may have moved the tags
            raise
        project = invocation.project
        images = {image_of(project, name) for name in services}
        users = [name for name in project.services if name in before and image_of(project, name) in images]
        try:
            _point_back(invocation, users, before, tagged)
        except (ApiError, click.ClickException) as error:
            print_warnings([f"cannot point the image tags back: {error.message}. Use `steer image rollback TAG`"])
        raise


def _point_back(
    invocation: Invocation, services: Sequence[str], before: Mapping[str, _states.Service], tagged: Mapping[str, str]
) -> None:
    """`before` and `tagged` are the services and their tags' digests before this `up`."""
    project = invocation.project
    after = invocation.run(lambda client: invocation.remover(client).services())
    current = _digests(invocation)
    built = _pinning.built_images(project)
    wanted: dict[str, str] = {}  # digests by image
    for name in services:
        if name not in current or name not in after or after[name].kind == "jobs":
            continue
        image, workload = image_of(project, name), after[name].workload
        # A container that has restarted since the build already runs the new image.
        is_kept = _states.config_hash(workload) == _states.config_hash(before[name].workload)
        running = (before if is_kept else after)[name].image_digest
        if compose.image_of(workload["spec"]["template"])[0] != image or running in ("", current[name]):
            continue
        if image in built or tagged.get(name) != current[name]:
            wanted[image] = running
        elif after[name].converted_digest != current[name]:  # someone else has moved the tag, and may need it there
            print_warnings([f"service {name} runs an earlier image of {image}. {_advice(image, running)}"])
    if not wanted:
        return
    long_running = {image_of(project, name) for name in services if before[name].kind != "jobs"}
    for name in services:  # a migration goes back with its application
        if image_of(project, name) not in long_running and tagged.get(name, current.get(name)) != current.get(name):
            wanted[image_of(project, name)] = tagged[name]
    with _images.registry_of(invocation.cluster) as registry:
        for image, digest in wanted.items():
            try:
                registry.roll_back(parse(image), digest)
            except ApiError as error:
                print_warnings([f"cannot point {image} back: {error.message}. {_advice(image, digest)}"])
            else:
                say(f"image/{image} points to {short_digest(digest)} again")


def _digests(invocation: Invocation) -> dict[str, str]:
    return {name: image.digest for name, image in _images.stored(invocation.cluster, invocation.project).items()}


def _advice(image: str, digest: str) -> str:
    return (
        f"To point the tag back, run `{shell_command('steer image rollback {} --to {}', image, short_digest(digest))}`"
    )
