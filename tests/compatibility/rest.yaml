/.well-known/openid-configuration: {is: path}
/api: {is: path}
/api/v1: {is: path}
/api/v1/bindings: {kind: Binding, namespaced: true, verbs: [create]}
/api/v1/componentstatuses: {kind: ComponentStatus, namespaced: false, verbs: [get, list], short: [cs]}
/api/v1/configmaps: {kind: ConfigMap, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [cm]}
/api/v1/endpoints: {kind: Endpoints, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ep]}
/api/v1/events: {kind: Event, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ev]}
/api/v1/limitranges: {kind: LimitRange, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [limits]}
/api/v1/namespaces: {kind: Namespace, namespaced: false, verbs: [create, delete, get, list, patch, update, watch], short: [ns]}
/api/v1/namespaces/finalize: {kind: Namespace, namespaced: false, verbs: [update]}
/api/v1/namespaces/status: {kind: Namespace, namespaced: false, verbs: [get, patch, update]}
/api/v1/nodes: {kind: Node, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: ['no']}
/api/v1/nodes/proxy: {kind: NodeProxyOptions, namespaced: false, verbs: [create, delete, get, patch, update]}
/api/v1/nodes/status: {kind: Node, namespaced: false, verbs: [get, patch, update]}
/api/v1/persistentvolumeclaims: {kind: PersistentVolumeClaim, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [pvc]}
/api/v1/persistentvolumeclaims/status: {kind: PersistentVolumeClaim, namespaced: true, verbs: [get, patch, update]}
/api/v1/persistentvolumes: {kind: PersistentVolume, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [pv]}
/api/v1/persistentvolumes/status: {kind: PersistentVolume, namespaced: false, verbs: [get, patch, update]}
/api/v1/pods: {kind: Pod, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [po]}
/api/v1/pods/attach: {kind: PodAttachOptions, namespaced: true, verbs: [create, get]}
/api/v1/pods/binding: {kind: Binding, namespaced: true, verbs: [create]}
/api/v1/pods/ephemeralcontainers: {kind: Pod, namespaced: true, verbs: [get, patch, update]}
/api/v1/pods/eviction: {kind: Eviction, namespaced: true, verbs: [create]}
/api/v1/pods/exec: {kind: PodExecOptions, namespaced: true, verbs: [create, get]}
/api/v1/pods/log: {kind: Pod, namespaced: true, verbs: [get]}
/api/v1/pods/portforward: {kind: PodPortForwardOptions, namespaced: true, verbs: [create, get]}
/api/v1/pods/proxy: {kind: PodProxyOptions, namespaced: true, verbs: [create, delete, get, patch, update]}
/api/v1/pods/resize: {kind: Pod, namespaced: true, verbs: [get, patch, update]}
/api/v1/pods/status: {kind: Pod, namespaced: true, verbs: [get, patch, update]}
/api/v1/podtemplates: {kind: PodTemplate, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/api/v1/replicationcontrollers: {kind: ReplicationController, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [rc]}
/api/v1/replicationcontrollers/scale: {kind: Scale, namespaced: true, verbs: [get, patch, update]}
/api/v1/replicationcontrollers/status: {kind: ReplicationController, namespaced: true, verbs: [get, patch, update]}
/api/v1/resourcequotas: {kind: ResourceQuota, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [quota]}
/api/v1/resourcequotas/status: {kind: ResourceQuota, namespaced: true, verbs: [get, patch, update]}
/api/v1/secrets: {kind: Secret, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/api/v1/serviceaccounts: {kind: ServiceAccount, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [sa]}
/api/v1/serviceaccounts/token: {kind: TokenRequest, namespaced: true, verbs: [create]}
/api/v1/services: {kind: Service, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [svc]}
/api/v1/services/proxy: {kind: ServiceProxyOptions, namespaced: true, verbs: [create, delete, get, patch, update]}
/api/v1/services/status: {kind: Service, namespaced: true, verbs: [get, patch, update]}
/apis: {is: path}
/apis/admissionregistration.k8s.io: {is: path}
/apis/admissionregistration.k8s.io/v1: {is: path}
/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicies: {kind: MutatingAdmissionPolicy, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/admissionregistration.k8s.io/v1/mutatingadmissionpolicybindings: {kind: MutatingAdmissionPolicyBinding, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/admissionregistration.k8s.io/v1/mutatingwebhookconfigurations: {kind: MutatingWebhookConfiguration, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies: {kind: ValidatingAdmissionPolicy, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies/status: {kind: ValidatingAdmissionPolicy, namespaced: false, verbs: [get, patch, update]}
/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicybindings: {kind: ValidatingAdmissionPolicyBinding, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations: {kind: ValidatingWebhookConfiguration, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/apiextensions.k8s.io: {is: path}
/apis/apiextensions.k8s.io/v1: {is: path}
/apis/apiextensions.k8s.io/v1/customresourcedefinitions: {kind: CustomResourceDefinition, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [crd, crds]}
/apis/apiextensions.k8s.io/v1/customresourcedefinitions/status: {kind: CustomResourceDefinition, namespaced: false, verbs: [get, patch, update]}
/apis/apiregistration.k8s.io: {is: path}
/apis/apiregistration.k8s.io/v1: {is: path}
/apis/apiregistration.k8s.io/v1/apiservices: {kind: APIService, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/apiregistration.k8s.io/v1/apiservices/status: {kind: APIService, namespaced: false, verbs: [get, patch, update]}
/apis/apps: {is: path}
/apis/apps/v1: {is: path}
/apis/apps/v1/controllerrevisions: {kind: ControllerRevision, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/apps/v1/daemonsets: {kind: DaemonSet, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ds]}
/apis/apps/v1/daemonsets/status: {kind: DaemonSet, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/deployments: {kind: Deployment, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [deploy]}
/apis/apps/v1/deployments/scale: {kind: Scale, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/deployments/status: {kind: Deployment, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/replicasets: {kind: ReplicaSet, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [rs]}
/apis/apps/v1/replicasets/scale: {kind: Scale, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/replicasets/status: {kind: ReplicaSet, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/statefulsets: {kind: StatefulSet, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [sts]}
/apis/apps/v1/statefulsets/scale: {kind: Scale, namespaced: true, verbs: [get, patch, update]}
/apis/apps/v1/statefulsets/status: {kind: StatefulSet, namespaced: true, verbs: [get, patch, update]}
/apis/authentication.k8s.io: {is: path}
/apis/authentication.k8s.io/v1: {is: path}
/apis/authentication.k8s.io/v1/selfsubjectreviews: {kind: SelfSubjectReview, namespaced: false, verbs: [create]}
/apis/authentication.k8s.io/v1/tokenreviews: {kind: TokenReview, namespaced: false, verbs: [create]}
/apis/authentication.k8s.io/v1beta1: {is: path}
/apis/authentication.k8s.io/v1beta1/selfsubjectreviews: {kind: SelfSubjectReview, namespaced: false, verbs: [create]}
/apis/authorization.k8s.io: {is: path}
/apis/authorization.k8s.io/v1: {is: path}
/apis/authorization.k8s.io/v1/localsubjectaccessreviews: {kind: LocalSubjectAccessReview, namespaced: true, verbs: [create]}
/apis/authorization.k8s.io/v1/selfsubjectaccessreviews: {kind: SelfSubjectAccessReview, namespaced: false, verbs: [create]}
/apis/authorization.k8s.io/v1/selfsubjectrulesreviews: {kind: SelfSubjectRulesReview, namespaced: false, verbs: [create]}
/apis/authorization.k8s.io/v1/subjectaccessreviews: {kind: SubjectAccessReview, namespaced: false, verbs: [create]}
/apis/autoscaling: {is: path}
/apis/autoscaling/v1: {is: path}
/apis/autoscaling/v1/horizontalpodautoscalers: {kind: HorizontalPodAutoscaler, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [hpa]}
/apis/autoscaling/v1/horizontalpodautoscalers/status: {kind: HorizontalPodAutoscaler, namespaced: true, verbs: [get, patch, update]}
/apis/autoscaling/v2: {is: path}
/apis/autoscaling/v2/horizontalpodautoscalers: {kind: HorizontalPodAutoscaler, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [hpa]}
/apis/autoscaling/v2/horizontalpodautoscalers/status: {kind: HorizontalPodAutoscaler, namespaced: true, verbs: [get, patch, update]}
/apis/batch: {is: path}
/apis/batch/v1: {is: path}
/apis/batch/v1/cronjobs: {kind: CronJob, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [cj]}
/apis/batch/v1/cronjobs/status: {kind: CronJob, namespaced: true, verbs: [get, patch, update]}
/apis/batch/v1/jobs: {kind: Job, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/batch/v1/jobs/status: {kind: Job, namespaced: true, verbs: [get, patch, update]}
/apis/certificates.k8s.io: {is: path}
/apis/certificates.k8s.io/v1: {is: path}
/apis/certificates.k8s.io/v1/certificatesigningrequests: {kind: CertificateSigningRequest, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [csr]}
/apis/certificates.k8s.io/v1/certificatesigningrequests/approval: {kind: CertificateSigningRequest, namespaced: false, verbs: [get, patch, update]}
/apis/certificates.k8s.io/v1/certificatesigningrequests/status: {kind: CertificateSigningRequest, namespaced: false, verbs: [get, patch, update]}
/apis/certificates.k8s.io/v1/clustertrustbundles: {kind: ClusterTrustBundle, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/coordination.k8s.io: {is: path}
/apis/coordination.k8s.io/v1: {is: path}
/apis/coordination.k8s.io/v1/leases: {kind: Lease, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/discovery.k8s.io: {is: path}
/apis/discovery.k8s.io/v1: {is: path}
/apis/discovery.k8s.io/v1/endpointslices: {kind: EndpointSlice, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/events.k8s.io: {is: path}
/apis/events.k8s.io/v1: {is: path}
/apis/events.k8s.io/v1/events: {kind: Event, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ev]}
/apis/flowcontrol.apiserver.k8s.io: {is: path}
/apis/flowcontrol.apiserver.k8s.io/v1: {is: path}
/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas: {kind: FlowSchema, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas/status: {kind: FlowSchema, namespaced: false, verbs: [get, patch, update]}
/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations: {kind: PriorityLevelConfiguration, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/flowcontrol.apiserver.k8s.io/v1/prioritylevelconfigurations/status: {kind: PriorityLevelConfiguration, namespaced: false, verbs: [get, patch, update]}
/apis/metrics.k8s.io: {is: path}
/apis/metrics.k8s.io/v1beta1: {is: path}
/apis/metrics.k8s.io/v1beta1/nodes: {kind: NodeMetrics, namespaced: false, verbs: [get, list]}
/apis/metrics.k8s.io/v1beta1/persistentvolumeclaims: {kind: PersistentVolumeClaimMetrics, namespaced: true, verbs: [get, list]}
/apis/metrics.k8s.io/v1beta1/pods: {kind: PodMetrics, namespaced: true, verbs: [get, list]}
/apis/networking.k8s.io: {is: path}
/apis/networking.k8s.io/v1: {is: path}
/apis/networking.k8s.io/v1/ingressclasses: {kind: IngressClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/networking.k8s.io/v1/ingresses: {kind: Ingress, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ing]}
/apis/networking.k8s.io/v1/ingresses/status: {kind: Ingress, namespaced: true, verbs: [get, patch, update]}
/apis/networking.k8s.io/v1/ipaddresses: {kind: IPAddress, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [ip]}
/apis/networking.k8s.io/v1/networkpolicies: {kind: NetworkPolicy, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [netpol]}
/apis/networking.k8s.io/v1/servicecidrs: {kind: ServiceCIDR, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/networking.k8s.io/v1/servicecidrs/status: {kind: ServiceCIDR, namespaced: false, verbs: [get, patch, update]}
/apis/node.k8s.io: {is: path}
/apis/node.k8s.io/v1: {is: path}
/apis/node.k8s.io/v1/runtimeclasses: {kind: RuntimeClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/policy: {is: path}
/apis/policy/v1: {is: path}
/apis/policy/v1/poddisruptionbudgets: {kind: PodDisruptionBudget, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [pdb]}
/apis/policy/v1/poddisruptionbudgets/status: {kind: PodDisruptionBudget, namespaced: true, verbs: [get, patch, update]}
/apis/rbac.authorization.k8s.io: {is: path}
/apis/rbac.authorization.k8s.io/v1: {is: path}
/apis/rbac.authorization.k8s.io/v1/clusterrolebindings: {kind: ClusterRoleBinding, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/rbac.authorization.k8s.io/v1/clusterroles: {kind: ClusterRole, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/rbac.authorization.k8s.io/v1/rolebindings: {kind: RoleBinding, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/rbac.authorization.k8s.io/v1/roles: {kind: Role, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/resource.k8s.io: {is: path}
/apis/resource.k8s.io/v1: {is: path}
/apis/resource.k8s.io/v1/deviceclasses: {kind: DeviceClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/resource.k8s.io/v1/devicetaintrules: {kind: DeviceTaintRule, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/resource.k8s.io/v1/devicetaintrules/status: {kind: DeviceTaintRule, namespaced: false, verbs: [get, patch, update]}
/apis/resource.k8s.io/v1/resourceclaims: {kind: ResourceClaim, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/resource.k8s.io/v1/resourceclaims/status: {kind: ResourceClaim, namespaced: true, verbs: [get, patch, update]}
/apis/resource.k8s.io/v1/resourceclaimtemplates: {kind: ResourceClaimTemplate, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/resource.k8s.io/v1/resourceslices: {kind: ResourceSlice, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/scheduling.k8s.io: {is: path}
/apis/scheduling.k8s.io/v1: {is: path}
/apis/scheduling.k8s.io/v1/priorityclasses: {kind: PriorityClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [pc]}
/apis/storage.k8s.io: {is: path}
/apis/storage.k8s.io/v1: {is: path}
/apis/storage.k8s.io/v1/csidrivers: {kind: CSIDriver, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storage.k8s.io/v1/csinodes: {kind: CSINode, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storage.k8s.io/v1/csistoragecapacities: {kind: CSIStorageCapacity, namespaced: true, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storage.k8s.io/v1/storageclasses: {kind: StorageClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [sc]}
/apis/storage.k8s.io/v1/volumeattachments: {kind: VolumeAttachment, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storage.k8s.io/v1/volumeattachments/status: {kind: VolumeAttachment, namespaced: false, verbs: [get, patch, update]}
/apis/storage.k8s.io/v1/volumeattributesclasses: {kind: VolumeAttributesClass, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch], short: [vac]}
/apis/storage.steersman.io: {is: path}
/apis/storage.steersman.io/v1: {is: path}
/apis/storage.steersman.io/v1/trashedvolumes: {kind: TrashedVolume, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storagemigration.k8s.io: {is: path}
/apis/storagemigration.k8s.io/v1: {is: path}
/apis/storagemigration.k8s.io/v1/storageversionmigrations: {kind: StorageVersionMigration, namespaced: false, verbs: [create, delete, deletecollection, get, list, patch, update, watch]}
/apis/storagemigration.k8s.io/v1/storageversionmigrations/status: {kind: StorageVersionMigration, namespaced: false, verbs: [get, patch, update]}
/healthz: {is: path}
/livez: {is: path}
/metrics: {is: path}
/metrics/slis: {is: path}
/metrics/state: {is: path}
/metrics/targets/endpoints: {is: path}
/metrics/targets/endpointslice: {is: path}
/metrics/targets/ingress: {is: path}
/metrics/targets/node: {is: path}
/metrics/targets/pod: {is: path}
/metrics/targets/service: {is: path}
/openapi/v2: {is: path}
/openapi/v3: {is: path}
/openid/v1/jwks: {is: path}
/readyz: {is: path}
/ui: {is: path}
/version: {is: path}
