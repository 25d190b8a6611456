"""Keeps `up` from replacing a container with one that needs more of its node than Pod Security allows.

Pod Security accepts a workload, and refuses only its pods. The old container would be gone by then.
"""

from __future__ import annotations

from collections.abc import Iterable

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.pods.confinement import label_command
from steersman_common.pods.securitystandards import BASELINE, LATEST, PRIVILEGED, violations


async def check(client: AsyncClient, conversion: Conversion, names: Iterable[str]) -> None:
    """Raises StartError if Pod Security refuses the pod of one of these services in a dry run."""
    for name in names:
        workload = conversion.services[name][-1]
        template = workload["spec"]["template"]
        if not violations(BASELINE, LATEST, template["metadata"], template["spec"]):
            continue
        metadata = template["metadata"] | {"generateName": f"{workload['metadata']['name']}-"}
        pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": template["spec"]}
        request = client.create_request(pod, conversion.namespace)
        request.options.dry_run = True
        try:
            await client.transport.unary("Objects", "Create", request)
        except ApiError as error:
            # Other refusals may not apply to the controller that creates the pods.
            if problem := error.message.partition("is forbidden: violates PodSecurity ")[2]:
                raise StartError(
                    f"service {name} violates PodSecurity {problem}, so no service was changed. Change the file, or let an "
                    f"administrator trust the namespace with root on the nodes: "
                    f"`{label_command(conversion.namespace, PRIVILEGED)}`"
                ) from None
