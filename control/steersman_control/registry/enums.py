"""The allowed values of enum fields, published in OpenAPI for `kubectl explain` and editors.

The schemas that Kubernetes publishes as JSON leave them out. Each kind's validation refuses other values.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache
from typing import Final

_VALUES: Final[Mapping[str, str]] = {  # each key lists fields of io.k8s.api, as DEFINITION.FIELD
    "core.v1.ContainerPort.protocol core.v1.ServicePort.protocol core.v1.EndpointPort.protocol core.v1.PortStatus.protocol "
    "networking.v1.NetworkPolicyPort.protocol discovery.v1.EndpointPort.protocol": "SCTP TCP UDP",
    "core.v1.Container.imagePullPolicy core.v1.EphemeralContainer.imagePullPolicy "
    "core.v1.ImageVolumeSource.pullPolicy": "Always IfNotPresent Never",
    "core.v1.Container.terminationMessagePolicy core.v1.EphemeralContainer."
    "terminationMessagePolicy": "FallbackToLogsOnError File",
    "core.v1.HTTPGetAction.scheme": "HTTP HTTPS",
    "core.v1.VolumeMount.mountPropagation": "Bidirectional HostToContainer None",
    "core.v1.PodSpec.dnsPolicy": "ClusterFirst ClusterFirstWithHostNet Default None",
    "core.v1.PodSpec.restartPolicy": "Always Never OnFailure",
    "core.v1.PodSpec.preemptionPolicy scheduling.v1.PriorityClass.preemptionPolicy": "Never PreemptLowerPriority",
    "core.v1.PodStatus.phase": "Failed Pending Running Succeeded Unknown",
    "core.v1.PodStatus.qosClass": "BestEffort Burstable Guaranteed",
    "core.v1.PodSecurityContext.fsGroupChangePolicy": "Always OnRootMismatch",
    "core.v1.PodSecurityContext.supplementalGroupsPolicy": "Merge Strict",
    "core.v1.SeccompProfile.type core.v1.AppArmorProfile.type": "Localhost RuntimeDefault Unconfined",
    "core.v1.SecurityContext.procMount": "Default Unmasked",
    "core.v1.NodeSelectorRequirement.operator": "DoesNotExist Exists Gt In Lt NotIn",
    "core.v1.Taint.effect core.v1.Toleration.effect": "NoExecute NoSchedule PreferNoSchedule",
    "core.v1.TopologySpreadConstraint.whenUnsatisfiable": "DoNotSchedule ScheduleAnyway",
    "core.v1.TopologySpreadConstraint.nodeAffinityPolicy core.v1.TopologySpreadConstraint.nodeTaintsPolicy": "Honor Ignore",
    "core.v1.NamespaceStatus.phase": "Active Terminating",
    "core.v1.NodeStatus.phase": "Pending Running Terminated",
    "core.v1.ServiceSpec.type": "ClusterIP ExternalName LoadBalancer NodePort",
    "core.v1.ServiceSpec.sessionAffinity": "ClientIP None",
    "core.v1.ServiceSpec.externalTrafficPolicy core.v1.ServiceSpec.internalTrafficPolicy": "Cluster Local",
    "core.v1.ServiceSpec.ipFamilyPolicy": "PreferDualStack RequireDualStack SingleStack",
    "core.v1.PersistentVolumeSpec.persistentVolumeReclaimPolicy": "Delete Recycle Retain",
    "core.v1.PersistentVolumeSpec.volumeMode core.v1.PersistentVolumeClaimSpec.volumeMode": "Block Filesystem",
    "core.v1.PersistentVolumeStatus.phase": "Available Bound Failed Pending Released",
    "core.v1.PersistentVolumeClaimStatus.phase": "Bound Lost Pending",
    "core.v1.ScopedResourceSelectorRequirement.operator": "DoesNotExist Exists In NotIn",
    "apps.v1.DeploymentStrategy.type": "Recreate RollingUpdate",
    "apps.v1.DaemonSetUpdateStrategy.type apps.v1.StatefulSetUpdateStrategy.type": "OnDelete RollingUpdate",
    "apps.v1.StatefulSetSpec.podManagementPolicy": "OrderedReady Parallel",
    "batch.v1.CronJobSpec.concurrencyPolicy": "Allow Forbid Replace",
    "batch.v1.JobSpec.completionMode": "Indexed NonIndexed",
    "batch.v1.JobSpec.podReplacementPolicy": "Failed TerminatingOrFailed",
    "batch.v1.PodFailurePolicyRule.action": "Count FailIndex FailJob Ignore",
    "batch.v1.PodFailurePolicyOnExitCodesRequirement.operator": "In NotIn",
    "discovery.v1.EndpointSlice.addressType": "FQDN IPv4 IPv6",
    "networking.v1.HTTPIngressPath.pathType": "Exact ImplementationSpecific Prefix",
    "policy.v1.PodDisruptionBudgetSpec.unhealthyPodEvictionPolicy": "AlwaysAllow IfHealthyBudget",
    "storage.v1.StorageClass.reclaimPolicy": "Delete Recycle Retain",
    "storage.v1.StorageClass.volumeBindingMode": "Immediate WaitForFirstConsumer",
}


@cache
def enum_values() -> Mapping[tuple[str, str], tuple[str, ...]]:
    """Return the values by definition ("io.k8s.api.core.v1.PodSpec") and field."""
    by_field = {}
    for fields, values in _VALUES.items():
        for field in fields.split():
            definition, _, name = field.rpartition(".")
            by_field[f"io.k8s.api.{definition}", name] = tuple(values.split())
    return by_field
