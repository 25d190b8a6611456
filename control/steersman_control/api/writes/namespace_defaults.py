"""The objects created with every namespace: the service account `default` and the ConfigMap with the CA certificate.

Both are created in the transaction that creates the namespace. So a pod may follow its namespace at once, in the same
`apply`: the namespace never exists without its default service account. (Kubernetes leaves both to controllers, and
pods created too early are refused.) Controllers restore these objects if they are deleted or changed later.

A namespace that was removed by force can leave these objects behind. A new namespace of that name keeps them.
"""

from __future__ import annotations

from steersman_common.cluster.namespacedefaults import default_account, root_ca_config_map
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.store.interface import Put


def operations(context: ApiContext, namespace: str) -> list[Put]:
    """Return the puts that belong in the transaction of a new namespace."""
    if not (context.root_ca and context.has_controllers):
        return []
    puts = []
    for document in (default_account(namespace), root_ca_config_map(namespace, context.root_ca)):
        resource = context.registry.find(api_version="v1", kind=document["kind"])
        key = resource.key(namespace, document["metadata"]["name"])
        if context.store.peek(key) is not None:
            continue
        registry.prepare_create(resource, document, context.now())
        value, splice = registry.encode(document)
        puts.append(Put(key, value, splice, expect=0))
    return puts
