"""Service environment variables: a container gets them for the Services that exist when it starts.

There are two forms: Kubernetes' `REDIS_MASTER_SERVICE_HOST`, and `REDIS_MASTER_PORT_6379_TCP_ADDR` from Docker links.
Headless Services and ExternalNames have no address and so no variables. The API server's own Service
(default/kubernetes) is seen from every namespace.
"""

from __future__ import annotations

from collections.abc import Iterable

from steersman.types import Service
from steersman_common.network.ipfamilies import host_port


def service_environment(services: Iterable[Service], namespace: str, *, links: bool = True) -> dict[str, str]:
    """The variables for a pod of `namespace`.

    Args:
        services: all Services of the cluster; only the pod's own namespace and default/kubernetes count.
        namespace: the pod's namespace.
        links: the pod's spec.enableServiceLinks; false leaves only default/kubernetes.
    """
    chosen: dict[str, Service] = {}
    for service in services:
        if not service.spec.cluster_ip or service.headless or not service.spec.ports:
            continue
        is_api_service = (service.namespace, service.name) == ("default", "kubernetes")
        if (is_api_service and service.name not in chosen) or (links and service.namespace == namespace):
            chosen[service.name] = service
    variables: dict[str, str] = {}
    for name in sorted(chosen):
        variables.update(_variables(chosen[name]))
    return variables


def _variables(service: Service) -> dict[str, str]:
    prefix = service.name.upper().replace("-", "_")
    address = service.spec.cluster_ip
    first = service.spec.ports[0]
    variables = {f"{prefix}_SERVICE_HOST": address, f"{prefix}_SERVICE_PORT": str(first.port)}
    for port in service.spec.ports:
        if port.name:
            variables[f"{prefix}_SERVICE_PORT_{port.name.upper().replace('-', '_')}"] = str(port.port)
    variables[f"{prefix}_PORT"] = f"{first.protocol.lower()}://{host_port(address, first.port)}"
    for port in service.spec.ports:
        link = f"{prefix}_PORT_{port.port}_{port.protocol.upper()}"
        variables[link] = f"{port.protocol.lower()}://{host_port(address, port.port)}"
        variables[f"{link}_PROTO"] = port.protocol.lower()
        variables[f"{link}_PORT"] = str(port.port)
        variables[f"{link}_ADDR"] = address
    return variables
