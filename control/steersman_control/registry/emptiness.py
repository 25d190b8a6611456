"""Whether an empty field is kept or omitted, following the JSON tags of Kubernetes' Go structs.

For most fields, the published schemas decide: an empty optional field is omitted, and a required field is always
written. But the schemas do not distinguish Go's values from pointers. A zero behind a pointer is deliberate
(`replicas: 0`), while the zero of a plain value means "not set" (`hostPort: 0`). This module therefore lists the fields
that are pointers, and the optional fields that are always written. If fields of the same name differ between structs,
the less common case is listed as STRUCT.FIELD.

Source: the types of k8s.io/api, k8s.io/apimachinery and k8s.io/apiextensions-apiserver.
"""

from __future__ import annotations

from enum import Enum
from typing import Any, Final


class Emptiness(Enum):
    """How an empty field is stored."""

    KEPT = "as given"  # a pointer: a zero is deliberate, and an unset field is absent
    OMITTED = "left out"  # a value: zero means unset
    WRITTEN = "always there"  # an unset field is stored with its zero value


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


# Strings, numbers and booleans behind pointers.
_POINTERS: Final = _names("""
    $ref accessMode activeDeadlineSeconds adminAccess allNodes allocateLoadBalancerNodePorts
    allowMultipleAllocations allowPrivilegeEscalation allowVolumeExpansion apiGroup appProtocol attachRequired
    automountServiceAccountToken averageUtilization backoffLimit backoffLimitPerIndex bindsToNode blockOwnerDeletion
    bool borrowingLimitPercent cachingMode capacity capacityKey collisionCount completionMode completions controller
    currentCPUUtilizationPercentage currentVolumeAttributesClassName defaultMode defaultUser
    deletionGracePeriodSeconds deprecationWarning distinctAttribute enableServiceLinks endPort endpointsNamespace
    errorCode expirationSeconds extendedResourceName failedIndexes failedJobsHistoryLimit failurePolicy fsGroup
    fsGroupChangePolicy fsGroupPolicy gmsaCredentialSpec gmsaCredentialSpecName holderIdentity hostProcess hostUsers
    hostnameOverride immutable ingressClassName initiatorName int internalTrafficPolicy ipFamilyPolicy ipMode
    labelSelectorPath leaseDurationSeconds leaseTransitions lendablePercent loadBalancerClass localhostProfile
    managedBy manualSelector matchAttribute matchPolicy maxExpirationSeconds maxFailedIndexes maxItems maxLength
    maxProperties maximum minCount minDomains minItems minLength minProperties minReplicas minimum mode
    mountPropagation multipleOf nodeAffinityPolicy nodeAllocatableUpdatePeriodSeconds nodeName nodeTaintsPolicy
    nominalConcurrencyShares optional optionalOldSelf parallelism parameterNotFoundAction partitionTypeAttribute
    pathType perDeviceNodeSelection persistentVolumeName podGroupName podInfoOnMount podReplacementPolicy
    preemptionPolicy preferredHolder preventPodSchedulingIfMissing priority privileged procMount
    progressDeadlineSeconds readOnlyRootFilesystem ready reclaimPolicy recursiveReadOnly recursiveReadOnlyMounts
    reinvocationPolicy replicas requiresRepublish resourceClaimName resourceClaimTemplateName restartPolicy
    revisionHistoryLimit runAsGroup runAsNonRoot runAsUser runAsUserName runningInUserNamespace runtimeClassName
    scope seLinuxChangePolicy seLinuxMount secretNamespace selectPolicy service serviceAccountTokenInSecrets serving
    setHostnameAsFQDN shareID shareProcessNamespace sideEffects stabilizationWindowSeconds started
    startingDeadlineSeconds stopSignal storageCapacity strategy string succeededCount succeededIndexes
    successfulJobsHistoryLimit supplementalGroupsPolicy suspend targetCPUUtilizationPercentage terminating
    terminatingReplicas terminationGracePeriodSeconds timeZone timeoutSeconds tolerationSeconds trafficDistribution
    ttlSecondsAfterFinished unhealthyPodEvictionPolicy url userNamespaces version volumeAttributesClassName
    volumeBindingMode volumeMode x-kubernetes-list-type x-kubernetes-map-type x-kubernetes-preserve-unknown-fields
    zone

    AzureDiskVolumeSource.fsType AzureDiskVolumeSource.kind AzureDiskVolumeSource.readOnly CSIVolumeSource.fsType
    CSIVolumeSource.readOnly ClusterTrustBundleProjection.name ClusterTrustBundleProjection.signerName
    ClusterTrustBundleProjection.user DeviceTaintSelector.device DeviceTaintSelector.driver DeviceTaintSelector.pool
    DownwardAPIVolumeFile.user Endpoint.hostname FCVolumeSource.lun HTTPGetAction.protocol
    HorizontalPodAutoscalerCondition.observedGeneration HorizontalPodAutoscalerStatus.observedGeneration
    HostPathVolumeSource.type IngressClassParametersReference.namespace IngressPortStatus.error KeyToPath.user
    LocalVolumeSource.fsType NetworkPolicyPort.protocol PersistentVolumeClaimSpec.storageClassName
    PodCertificateProjection.user PodDNSConfigOption.value PodFailurePolicyOnExitCodesRequirement.containerName
    PortStatus.error ResourceHealth.message RollingUpdateStatefulSetStrategy.partition
    ServiceAccountTokenProjection.user ServiceReference.path ServiceReference.port TypedObjectReference.namespace
    Validation.reason ValidationRule.reason VolumeNodeResources.count discovery.v1.EndpointPort.name
    discovery.v1.EndpointPort.port discovery.v1.EndpointPort.protocol
""")
# Exceptions to the unqualified names in _POINTERS.
_NO_POINTERS: Final = _names("""
    ContainerResizePolicy.restartPolicy ContainerStatus.ready CustomResourceColumnDefinition.priority
    CustomResourceConversion.strategy CustomResourceDefinitionSpec.scope DeploymentStatus.replicas
    ExternalDocumentation.url IngressClassSpec.controller MutatingAdmissionPolicySpec.reinvocationPolicy
    NodeAllocatableResourceClaimStatus.resourceClaimName PodExtendedResourceClaimStatus.resourceClaimName
    PodSpec.nodeName PodSpec.restartPolicy Probe.timeoutSeconds ReplicaSetStatus.replicas
    ReplicationControllerStatus.replicas ResourceAttributes.version ResourceClaimConsumerReference.apiGroup
    RoleRef.apiGroup StatefulSetStatus.replicas Subject.apiGroup VolumeAttachmentSpec.nodeName
""")

# Non-pointer structs, which Go's `omitempty` does not omit.
_STRUCTS: Final = _names("""
    acceptedNames backend clientConfig conditions current daemonEndpoints deprecatedSource describedObject devices
    involvedObject jobTemplate kubeletEndpoint lastState limitResponse loadBalancer metadata metric names nodeInfo
    podAffinityTerm podSelector pool port preference priorityLevelConfiguration regarding resources roleRef
    scaleTargetRef source spec state status strategy taint target template updateStrategy userInfo

    StorageVersionMigrationSpec.resource TokenReviewStatus.user
""")
# Exceptions to the unqualified names in _STRUCTS.
_NO_STRUCTS: Final = _names("""
    ContainerStatus.resources CustomResourceSubresources.status IngressClassSpec.parameters
    NetworkPolicyPeer.podSelector PodSpec.resources PodStatus.resources ReplicationControllerSpec.template
    WebhookConversion.clientConfig
""")

# Optional fields that are always written.
_WRITTEN: Final = _names("""
    AzureFilePersistentVolumeSource.secretNamespace CSINodeDriver.topologyKeys ClusterRole.rules
    ControllerRevision.revision FlowSchemaSpec.matchingPrecedence NodeRuntimeHandler.name
    PodDisruptionBudgetStatus.currentHealthy PodDisruptionBudgetStatus.desiredHealthy
    PodDisruptionBudgetStatus.disruptionsAllowed PodDisruptionBudgetStatus.expectedPods PriorityClass.value
    ProjectedVolumeSource.sources Role.rules RoleRef.apiGroup StatefulSetOrdinals.start StatefulSetSpec.serviceName
    StatefulSetStatus.availableReplicas TypedLocalObjectReference.apiGroup TypedObjectReference.apiGroup
    DaemonSetCondition.status DaemonSetCondition.type DeploymentCondition.status DeploymentCondition.type
    ReplicaSetCondition.status ReplicaSetCondition.type StatefulSetCondition.status StatefulSetCondition.type
    core.v1.Event.reportingComponent core.v1.Event.reportingInstance
""")

# Optional lists that get a default only if they are missing. Validation refuses them if they are empty.
_KEPT_LISTS: Final = _names("HPAScalingRules.policies")

# Times behind pointers, and `creationTimestamp`, which is tagged `omitzero`. Go writes null for any other unset time.
_OMITTED_TIMES: Final = _names("""
    acquireTime allocationTimestamp beginRefreshAt completionTime creationTimestamp deletionTimestamp
    lastPhaseTransitionTime lastScaleTime lastScheduleTime lastSuccessfulTime notAfter notBefore renewTime startTime
    timeAdded ManagedFieldsEntry.time
""")
# Other fields that Go writes as null and that we do not store as null.
_SENT_AS_NULL: Final = _names("""
    AllocatedDeviceStatus.conditions CSINodeSpec.drivers CapacityRequestPolicy.default ContainerImage.names
    CustomResourceDefinitionStatus.conditions CustomResourceDefinitionStatus.storedVersions DeviceClaim.requests
    EndpointSlice.endpoints EndpointSlice.ports GRPCAction.service HorizontalPodAutoscalerStatus.currentMetrics
    LimitRangeSpec.limits NodeSelector.nodeSelectorTerms PodFailurePolicy.rules PodSpec.containers
    ResourcePolicyRule.namespaces
""")

_ZEROS: Final[dict[str, Any]] = {"string": "", "integer": 0, "number": 0, "boolean": False, "bytes": "", "object": {}}


def emptiness(definition: str, name: str, kind: str, *, required: bool) -> tuple[Emptiness, Any]:
    """Return how an empty field of a published definition is stored, and its zero value. `kind` is its `Schema.type`."""
    package, struct = definition.rsplit(".", 1)
    qualified_names = {f"{struct}.{name}", ".".join((*package.split(".")[-2:], struct, name))}

    def is_listed(names: frozenset[str], exceptions: frozenset[str]) -> bool:
        return not qualified_names.isdisjoint(names) or (name in names and qualified_names.isdisjoint(exceptions))

    if kind == "object":
        return (Emptiness.WRITTEN if is_listed(_STRUCTS, _NO_STRUCTS) else Emptiness.KEPT), {}
    pointer = is_listed(_POINTERS, _NO_POINTERS)
    zero = None if pointer else _ZEROS.get(kind)
    if not qualified_names.isdisjoint(_WRITTEN):
        return Emptiness.WRITTEN, zero
    if kind in ("array", "map"):
        return (Emptiness.KEPT if required or qualified_names & _KEPT_LISTS else Emptiness.OMITTED), None
    if kind == "int-or-string" and required:
        return Emptiness.WRITTEN, 0
    if pointer or kind not in _ZEROS:
        return Emptiness.KEPT, None
    return (Emptiness.WRITTEN if required else Emptiness.OMITTED), zero


def is_sent_as_null(definition: str, name: str, kind: str) -> bool:
    """Whether Kubernetes sends null for a field that is not stored; `kind` is the field's `Schema.type`."""
    qualified = f"{definition.rpartition('.')[2]}.{name}"
    if kind in ("time", "microtime"):
        return name not in _OMITTED_TIMES and qualified not in _OMITTED_TIMES
    return qualified in _SENT_AS_NULL
