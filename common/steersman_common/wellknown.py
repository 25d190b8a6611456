"""The labels, annotations, taints and other names that Kubernetes or its tools define, and that we use in several places.

Each name is spelled once in the source (`tests/unit/source/test_names.py`). A name that belongs to one subject may stay
in that subject's module. Steersman's own annotations are in `annotations.py`.
"""

from typing import Final

# Labels of nodes
HOSTNAME: Final = "kubernetes.io/hostname"
OS_LABEL: Final = "kubernetes.io/os"
ARCH_LABEL: Final = "kubernetes.io/arch"
ZONE_LABEL: Final = "topology.kubernetes.io/zone"
REGION_LABEL: Final = "topology.kubernetes.io/region"
CONTROL_PLANE_LABEL: Final = "node-role.kubernetes.io/control-plane"
BETA_OS_LABEL: Final = "beta.kubernetes.io/os"
BETA_ARCH_LABEL: Final = "beta.kubernetes.io/arch"
BETA_INSTANCE_TYPE_LABEL: Final = "beta.kubernetes.io/instance-type"
BETA_ZONE_LABEL: Final = "failure-domain.beta.kubernetes.io/zone"
BETA_REGION_LABEL: Final = "failure-domain.beta.kubernetes.io/region"
MASTER_LABEL: Final = "node-role.kubernetes.io/master"
ROLE_LABEL: Final = "kubernetes.io/role"
NODE_RESTRICTION: Final = "node-restriction.kubernetes.io"  # the prefix of labels that a node cannot set on itself

# Taints and annotations of nodes
NOT_READY_TAINT: Final = "node.kubernetes.io/not-ready"
UNREACHABLE_TAINT: Final = "node.kubernetes.io/unreachable"
UNSCHEDULABLE_TAINT: Final = "node.kubernetes.io/unschedulable"
DISK_PRESSURE_TAINT: Final = "node.kubernetes.io/disk-pressure"
MEMORY_PRESSURE_TAINT: Final = "node.kubernetes.io/memory-pressure"
OUT_OF_SERVICE_TAINT: Final = "node.kubernetes.io/out-of-service"
PID_PRESSURE_TAINT: Final = "node.kubernetes.io/pid-pressure"
NETWORK_UNAVAILABLE_TAINT: Final = "node.kubernetes.io/network-unavailable"
CACHE_TTL: Final = "node.alpha.kubernetes.io/ttl"  # how many seconds a node may cache Secrets and ConfigMaps
PREFER_AVOID_PODS: Final = "scheduler.alpha.kubernetes.io/preferAvoidPods"  # a deprecated annotation

# Pods and workloads
POD_TEMPLATE_HASH: Final = "pod-template-hash"
CONTROLLER_REVISION_HASH: Final = "controller-revision-hash"  # on the pods of StatefulSets and DaemonSets
LEGACY_CONTROLLER_UID: Final = "controller-uid"  # on a Job's pods, beside the label with a prefix
DEPLOYMENT_REVISION: Final = "deployment.kubernetes.io/revision"
DELETION_COST: Final = "controller.kubernetes.io/pod-deletion-cost"
DEFAULT_CONTAINER: Final = "kubectl.kubernetes.io/default-container"
RESTARTED_AT: Final = "kubectl.kubernetes.io/restartedAt"
MIRROR_POD: Final = "kubernetes.io/config.mirror"  # marks the API's copy of a static pod
SECCOMP_OF_POD: Final = "seccomp.security.alpha.kubernetes.io/pod"
CONTAINER_STATUS_UNKNOWN: Final = "ContainerStatusUnknown"  # the reason of a container whose end nobody saw
NODE_NOT_READY: Final = "NodeNotReady"  # the reason of the status and the Ready condition of a silent node's pod

# Volumes
DEFAULT_CLASS_ANNOTATION: Final = "storageclass.kubernetes.io/is-default-class"
BETA_DEFAULT_CLASS_ANNOTATION: Final = "storageclass.beta.kubernetes.io/is-default-class"
NO_PROVISIONER: Final = "kubernetes.io/no-provisioner"  # the provisioner of a class of hand-made volumes
BIND_COMPLETED: Final = "pv.kubernetes.io/bind-completed"  # on a claim that has its volume
BOUND_BY_CONTROLLER: Final = "pv.kubernetes.io/bound-by-controller"  # the controller chose the volume
BETA_MOUNT_OPTIONS: Final = "volume.beta.kubernetes.io/mount-options"
VOLUME_FINALIZER: Final = "kubernetes.io/pv-protection"  # keeps a volume while it is bound to a claim
CLAIM_FINALIZER: Final = "kubernetes.io/pvc-protection"
ATTRIBUTES_FINALIZER: Final = "kubernetes.io/vac-protection"

# Namespaces, access and Secrets
NODE_USER_PREFIX: Final = "system:node:"  # a node's user name is this, followed by the node's name
NAMESPACE_NAME_LABEL: Final = "kubernetes.io/metadata.name"  # always has the namespace's name, for selectors
POD_SECURITY_ENFORCE: Final = "pod-security.kubernetes.io/enforce"
BOOTSTRAPPING_LABEL: Final = "kubernetes.io/bootstrapping"
SERVICE_ACCOUNT_NAME: Final = "kubernetes.io/service-account.name"
SERVICE_ACCOUNT_UID: Final = "kubernetes.io/service-account.uid"
SERVICE_ACCOUNT_TOKEN_TYPE: Final = "kubernetes.io/service-account-token"  # noqa: S105 - the type of a Secret
DOCKER_CONFIG_JSON_TYPE: Final = "kubernetes.io/dockerconfigjson"
TLS_TYPE: Final = "kubernetes.io/tls"
CLIENT_SIGNER: Final = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT_SIGNER: Final = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING_SIGNER: Final = "kubernetes.io/kubelet-serving"
LEGACY_SIGNER: Final = "kubernetes.io/legacy-unknown"

# Applications and their tools
APP_NAME_LABEL: Final = "app.kubernetes.io/name"
APP_INSTANCE_LABEL: Final = "app.kubernetes.io/instance"
MANAGED_BY_LABEL: Final = "app.kubernetes.io/managed-by"
HELM_HOOK: Final = "helm.sh/hook"
HELM_RELEASE_NAME: Final = "meta.helm.sh/release-name"
HELM_RELEASE_NAMESPACE: Final = "meta.helm.sh/release-namespace"
RANCHER_OWNER_KIND: Final = "objectset.rio.cattle.io/owner-gvk"
PROMETHEUS_SCRAPE: Final = "prometheus.io/scrape"

# Services and Ingresses
SERVICE_NAME_LABEL: Final = "kubernetes.io/service-name"  # on an EndpointSlice
SLICE_MANAGED_BY: Final = "endpointslice.kubernetes.io/managed-by"
HEADLESS_LABEL: Final = "service.kubernetes.io/headless"  # on Services and slices that no proxy serves
SOURCE_RANGES: Final = "service.beta.kubernetes.io/load-balancer-source-ranges"  # the field takes precedence
TOPOLOGY_HINTS: Final = "service.kubernetes.io/topology-aware-hints"
TOPOLOGY_MODE: Final = "service.kubernetes.io/topology-mode"
H2C_PROTOCOL: Final = "kubernetes.io/h2c"  # a port's appProtocol
CLASS_ANNOTATION: Final = "kubernetes.io/ingress.class"  # replaced by ingressClassName in Kubernetes 1.18
NGINX_CONTROLLER: Final = "k8s.io/ingress-nginx"  # an IngressClass's controller
FORCE_SSL_REDIRECT: Final = "nginx.ingress.kubernetes.io/force-ssl-redirect"
