# One object of each kind that kubectl has a layout for, except Node.
apiVersion: v1
kind: List
items:
- {apiVersion: v1, kind: Namespace, metadata: {name: described}}
- {apiVersion: v1, kind: ServiceAccount, metadata: &x {name: x, namespace: described, labels: {a: b}}, imagePullSecrets: [{name: registry}]}
- apiVersion: v1
  kind: Pod
  metadata: *x
  spec: &pod
    serviceAccountName: x
    automountServiceAccountToken: false
    nodeSelector: {disk: none}
    tolerations: [{key: spot, operator: Exists}]
    containers:
    - {name: app, image: "app:1", env: [{name: A, value: b}], livenessProbe: {exec: {command: [cat, /ok]}}}
- {apiVersion: v1, kind: ConfigMap, metadata: *x, data: {color: red}, binaryData: {blob: YQ==}}
- {apiVersion: v1, kind: Secret, metadata: *x, stringData: {password: hunter2}}
- {apiVersion: v1, kind: Service, metadata: *x, spec: {type: NodePort, ports: [{name: http, port: 80}]}}
- {apiVersion: v1, kind: Endpoints, metadata: {name: z, namespace: described}, subsets: [{addresses: [{ip: 192.0.2.1}], ports: [{port: 81}]}]}
- {apiVersion: v1, kind: LimitRange, metadata: *x, spec: {limits: [{type: PersistentVolumeClaim, max: {storage: 2Gi}}]}}
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: *x, spec: {storageClassName: "", accessModes: [ReadWriteMany], resources: {requests: {storage: 1Gi}}}}
- {apiVersion: v1, kind: ResourceQuota, metadata: *x, spec: {hard: {services.loadbalancers: "7"}}}
- apiVersion: v1
  kind: PersistentVolume
  metadata: {name: x}
  spec:
    capacity: {storage: 3Gi}
    accessModes: [ReadWriteOnce]
    local: {path: /mnt/x}
    nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a, b]}]}]}}
- {apiVersion: v1, kind: ReplicationController, metadata: *x, spec: {replicas: 0, template: &template {metadata: {labels: {app: x}}, spec: *pod}}}
- {apiVersion: apps/v1, kind: Deployment, metadata: *x, spec: &workload {replicas: 0, selector: {matchLabels: {app: x}}, template: *template}}
- {apiVersion: apps/v1, kind: ReplicaSet, metadata: *x, spec: *workload}
- {apiVersion: apps/v1, kind: StatefulSet, metadata: *x, spec: *workload}
- {apiVersion: apps/v1, kind: DaemonSet, metadata: *x, spec: {selector: {matchLabels: {app: x}}, template: *template}}
- {apiVersion: batch/v1, kind: Job, metadata: *x, spec: &job {suspend: true, completions: 4, template: {spec: {restartPolicy: Never, containers: [{name: app, image: "app:1"}]}}}}
- {apiVersion: batch/v1, kind: CronJob, metadata: *x, spec: {schedule: "1 2 * * *", suspend: true, jobTemplate: {spec: *job}}}
- {apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: *x, spec: {maxReplicas: 5, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: x}}}
- {apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: *x, spec: {minAvailable: 50%, selector: {matchExpressions: [{key: app, operator: Exists}]}}}
- {apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: {name: x}, value: 77, description: For tests}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: Role, metadata: *x, rules: [&rule {apiGroups: [apps], resources: [deployments/scale], resourceNames: [web], verbs: [get, patch]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: x}, rules: [*rule, {nonResourceURLs: [/healthz], verbs: [get]}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: *x, roleRef: &role {kind: ClusterRole, name: x}, subjects: &subjects [{kind: ServiceAccount, name: x, namespace: described}]}
- {apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: {name: x}, roleRef: *role, subjects: *subjects}
- apiVersion: discovery.k8s.io/v1
  kind: EndpointSlice
  metadata: {name: x, namespace: described, labels: {kubernetes.io/service-name: x}}
  addressType: IPv4
  ports: [{name: http, port: 8080}]
  endpoints: [{addresses: [192.0.2.2], conditions: {ready: true}}]
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: x, namespace: described, annotations: {note: hello}}
  spec:
    ingressClassName: x
    tls: [{hosts: [shop.test], secretName: shop}]
    rules:
    - host: shop.test
      http:
        paths:
        - {path: /, pathType: Prefix, backend: {service: {name: x, port: {number: 80}}}}
        - {path: /old, pathType: Prefix, backend: {service: {name: gone, port: {name: http}}}}
- {apiVersion: networking.k8s.io/v1, kind: IngressClass, metadata: {name: x}, spec: {controller: example.com/x, parameters: {kind: ConfigMap, name: x}}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: *x
  spec:
    podSelector: {}
    policyTypes: [Ingress, Egress]
    ingress:
    - ports: [{port: 80, endPort: 90}]
      from: [{namespaceSelector: {}, podSelector: {matchLabels: {app: x}}}, {ipBlock: {cidr: 192.0.2.0/24, except: [192.0.2.0/28]}}]
    - {}
- {apiVersion: networking.k8s.io/v1, kind: ServiceCIDR, metadata: {name: x}, spec: {cidrs: [198.51.100.0/24]}}
- {apiVersion: networking.k8s.io/v1, kind: IPAddress, metadata: {name: 203.0.113.9}, spec: {parentRef: {group: example.com, resource: widgets, name: x}}}
- {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: x}, provisioner: example.com/x, parameters: {type: ssd}, mountOptions: [noatime]}
- {apiVersion: storage.k8s.io/v1, kind: VolumeAttributesClass, metadata: {name: x}, driverName: example.com, parameters: {iops: "500"}}
- {apiVersion: storage.k8s.io/v1, kind: CSINode, metadata: {name: x}, spec: {drivers: [{name: example.com, nodeID: n1, topologyKeys: [zone], allocatable: {count: 9}}]}}
- {apiVersion: certificates.k8s.io/v1, kind: CertificateSigningRequest, metadata: {name: x}, spec: {signerName: example.com/x, usages: [client auth], request: LS0tLS1CRUdJTiBDRVJUSUZJQ0FURSBSRVFVRVNULS0tLS0KTUlHL01ITUNBUUF3SERFTU1Bb0dBMVVFQXd3RFlXNXVNUXd3Q2dZRFZRUUtEQU5rWlhZd0tqQUZCZ01yWlhBRApJUUJqbTN6MUVETmNraTB2S2V4dnM2SVlyQUVFNU0vNy9XSklaMTYyZFNIYTBhQWtNQ0lHQ1NxR1NJYjNEUUVKCkRqRVZNQk13RVFZRFZSMFJCQW93Q0lJR1lTNTBaWE4wTUFVR0F5dGxjQU5CQUp1R1RNaGlZS2w3QnZMNmNubmUKNzYvYm81cXZOTk1jamE5RXJJS2lONzU0TU43TWRUb0tNbHYwbnJCNlEySjREbFp4R290eWlvbmFsb3JpOGN6RApBQW89Ci0tLS0tRU5EIENFUlRJRklDQVRFIFJFUVVFU1QtLS0tLQo=}}
