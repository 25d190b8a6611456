"""Steersman's annotations, for settings that Kubernetes has no field for."""

from __future__ import annotations

from typing import Final

from steersman.types import KubeObject

# On a pod, "lease": the node stops the pod when its lease expires without an answer from the control plane. The pod
# never runs twice, so it can be replaced without confirmation. The price is that it stops during a control plane
# outage.
FENCING: Final = "steersman.io/fencing"
BY_LEASE: Final = "lease"

# On a Deployment, "true": a rollout that misses its deadline is rolled back automatically. ROLLED_BACK records the
# names of the ReplicaSets that failed.
ROLLBACK: Final = "steersman.io/rollback"
ROLLED_BACK: Final = "steersman.io/rolled-back"

# On a pod or its workload, "true": the pod may be unready or unscheduled on purpose, as a standby or a placeholder is.
EXPECTED_UNREADY: Final = "steersman.io/expected-unready"

# On a Service of type LoadBalancer: the node that announces its address on the network. Written by the control plane.
ANNOUNCED_BY: Final = "steersman.io/announced-by"

# On the Service of a Compose service's published ports: the nodes that have run its pods, the most recent first,
# separated by commas. Written by the control plane.
PUBLISHED_ON: Final = "steersman.io/published-on"

# On a claim: the deleted claim whose data it has. Written by a restore from the trash.
RESTORED_CLAIM: Final = "steersman.io/restored-claim"

# On an Ingress or Gateway, "false": no certificates are ordered for it, and its Secrets are left alone.
ACME_ENABLED: Final = "steersman.io/acme"

# On a Node, while the installer restarts its agent: the time at which that began. It delays evictions.
AGENT_RESTARTED_AT: Final = "steersman.io/agent-restarted-at"

# On a Node behind NAT: the address from which its session arrives. Written by the control plane.
OBSERVED_ADDRESS: Final = "steersman.io/observed-address"

# On the namespace kube-system, "true": pod traffic between public addresses may be unencrypted. On Grafana's Service:
# its login may be public over plain HTTP.
ALLOW_CLEAR_TEXT: Final = "steersman.io/allow-clear-text"

# On a pod that its failed Job stops through activeDeadlineSeconds: the reason of the Job's failure.
JOB_FAILED: Final = "steersman.io/job-failed"

# On a Service: further names in its namespace, separated by commas. They may have underscores and dots.
DNS_ALIASES: Final = "steersman.io/dns-aliases"
# The prefix of a Namespace label that adds the namespace to a DNS group. Teams cannot edit it. In the group's
# namespaces, the name ALIAS resolves to the Service with the alias "GROUP/ALIAS".
DNS_GROUP: Final = "steersman.io/dns-group."

# A label of a hostNetwork pod, "true": a lab publishes the pod's listening ports on the machine's localhost.
PUBLISH_ON_LOCALHOST: Final = "steersman.io/publish-on-localhost"

# On a pod, a container's name: the container's first start waits until a client is attached.
WAIT_FOR_ATTACH: Final = "steersman.io/wait-for-attach"


def fenced_by_lease(pod: KubeObject) -> bool:
    """Whether a pod asks to be stopped when its node's lease ends."""
    return pod.metadata.annotations.get(FENCING) == BY_LEASE


# On Events: the facts that `steer why`, `doctor` and `trace` read. An Event's message is only for people.
EVENT_CAUSE: Final = "steersman.io/cause"
EVENT_CHECK: Final = "steersman.io/check"
EVENT_FIX: Final = "steersman.io/fix"
EVENT_PULLED_IMAGE: Final = "steersman.io/pulled-image"
EVENT_SECRET: Final = "steersman.io/secret"  # noqa: S105 - a key, not a password


def allows_clear_text(obj: KubeObject) -> bool:
    return obj.metadata.annotations.get(ALLOW_CLEAR_TEXT) == "true"
