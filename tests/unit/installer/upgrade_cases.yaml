# For each upgrade check, objects that it alone reports. Version 0.2.0 accepts all of them. No check reports `unaffected`.
unaffected:
  - {kind: Pod, metadata: {name: plain}, spec: {containers: &containers [{name: app, image: "registry.lab/library/busybox:1.36", command: [sleep, "3600"]}]}}
  - {kind: Pod, metadata: {name: for-windows}, spec: {containers: *containers, os: {name: windows}, nodeSelector: {kubernetes.io/os: windows}}}
  - {kind: Pod, metadata: {name: sidecar}, spec: {containers: *containers, initContainers: [{name: side, image: registry.lab/none, restartPolicy: Always}]}}
  - kind: Pod
    metadata: {name: declared, annotations: {steersman.io/expected-unready: "true"}}
    spec: {containers: [{name: app, image: registry.lab/none, readinessProbe: {exec: {command: [is-leader]}}}]}
  - {kind: Service, metadata: {name: web}, spec: {ports: [{port: 80}]}}
  - {kind: Service, metadata: {name: unused}, spec: {type: ExternalName, externalName: localhost}}
  - {kind: Service, metadata: {name: traces, namespace: kube-system, labels: {steersman.io/collects-traces: "true"}}, spec: {ports: [{port: 4317}]}}
  - kind: Ingress
    metadata: {name: plain}
    spec: {rules: [{host: plain.test, http: &http {paths: [{path: /api, pathType: Prefix, backend: &web {service: {name: web, port: {number: 80}}}}]}}]}
  - kind: Ingress
    metadata: {name: foreign, annotations: {nginx.ingress.kubernetes.io/enable-cors: "true"}}
    spec: {ingressClassName: traefik, defaultBackend: *web}
  - {kind: NetworkPolicy, metadata: {name: all-pods}, spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.244.0.0/16}}]}]}}
pod-os:
  - kind: Deployment
    metadata: {name: windows}
    spec: {selector: {matchLabels: {app: windows}}, template: {metadata: {labels: {app: windows}}, spec: {containers: *containers, os: {name: windows}}}}
apparmor:
  - kind: Deployment
    metadata: {name: confined}
    spec:
      selector: {matchLabels: {app: confined}}
      template:
        metadata: {labels: {app: confined}, annotations: {container.apparmor.security.beta.kubernetes.io/app: localhost/strict}}
        spec: {containers: *containers}
init-containers:
  - kind: CronJob
    metadata: {name: yearly}
    spec:
      schedule: "@yearly"
      jobTemplate: {spec: {template: {spec: {restartPolicy: Never, containers: *containers, initContainers: [{name: init, image: registry.lab/none}]}}}}
proxy-backends:
  - {kind: Service, metadata: {name: legacy}, spec: {type: ExternalName, externalName: localhost}}
  - kind: Ingress
    metadata: {name: legacy}
    spec: {rules: [{host: legacy.test, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: legacy, port: {number: 81}}}}]}}]}
ingress-paths:
  - {kind: Ingress, metadata: {name: paths}, spec: {rules: [{host: paths.test, http: {paths: [{path: /api, pathType: ImplementationSpecific, backend: *web}]}}]}}
hsts:
  - {kind: Ingress, metadata: {name: hsts}, spec: {ingressClassName: nginx, tls: [{hosts: [hsts.test]}], rules: [{host: hsts.test, http: *http}]}}
gateway-ports:
  - {kind: Gateway, metadata: {name: mesh-port}, spec: {gatewayClassName: steersman, listeners: [{name: http, port: 15001, protocol: HTTP}]}}
proxy-source:
  - {kind: NetworkPolicy, metadata: {name: proxy}, spec: {podSelector: {}, ingress: [{from: [{ipBlock: {cidr: 10.244.0.1/32}}, {ipBlock: {cidr: 10.244.1.1/32}}]}]}}
trace-collectors:
  - {kind: Service, metadata: {name: traces, labels: {steersman.io/collects-traces: "true"}}, spec: {ports: [{port: 4317}]}}
policy-sandbox:
  - kind: PythonPolicy
    metadata: {name: reads-file}
    spec:
      functions: [{name: allowed, role: validate, resources: [limitranges], operations: [CREATE]}]
      source: |
        from steersman.policies import validate

        @validate("limitranges")
        def allowed(obj):
            open("/etc/allowed").read()
cors:
  - {kind: Ingress, metadata: {name: cors, annotations: {nginx.ingress.kubernetes.io/enable-cors: "true"}}, spec: {rules: [{host: cors.test, http: *http}]}}
basic-auth:
  - kind: Ingress
    metadata: {name: auth, annotations: {nginx.ingress.kubernetes.io/auth-type: basic, nginx.ingress.kubernetes.io/auth-secret: users}}
    spec: {rules: [{host: auth.test, http: *http}]}
shared-hosts:
  - {kind: Ingress, metadata: {name: shared, namespace: kube-public}, spec: {rules: [{host: plain.test, http: *http}]}}
gateway-tls:
  - kind: Gateway
    metadata: {name: tls}
    spec: {gatewayClassName: steersman, listeners: [{name: http, port: 8081, protocol: HTTP}], tls: {backend: {clientCertificateRef: {name: client}}}}
route-backends:
  - {kind: Gateway, metadata: {name: tcp}, spec: {gatewayClassName: steersman, listeners: [{name: tcp, port: 5432, protocol: TCP}]}}
  - kind: TCPRoute
    metadata: {name: split}
    spec: {parentRefs: [{name: tcp}], rules: [{backendRefs: [{name: web, port: 80}, {name: missing, port: 80}]}]}
    status: {parents: [{controllerName: steersman.io/gateway, conditions: [{type: ResolvedRefs, status: "False"}]}]}
mesh-self-calls:
  - {kind: Service, metadata: {name: meshed, labels: {steersman.io/mesh: enabled}}, spec: {clusterIP: 10.96.0.77, selector: {app: none}, ports: [{port: 80}]}}
service-cidrs:
  - {kind: ServiceCIDR, metadata: {name: more}, spec: {cidrs: [10.97.0.0/24]}}
selinux:
  - {kind: Pod, metadata: {name: selinux}, spec: {containers: *containers, securityContext: {seLinuxOptions: {level: "s0:c1"}}}}
host-network-probes:
  - {kind: Pod, metadata: {name: probed}, spec: {hostNetwork: true, containers: [{name: app, image: registry.lab/none, livenessProbe: {httpGet: {port: 81}}}]}}
private-images:
  - {kind: Pod, metadata: {name: owner}, spec: {nodeName: node-1, imagePullSecrets: [{name: login}], containers: &private [{name: app, image: registry.lab/private}]}}
  - {kind: Pod, metadata: {name: borrower}, spec: {nodeName: node-1, containers: *private}}
compose:
  - {kind: Pod, metadata: {name: composed, labels: {compose.steersman.io/project: blog}}, spec: {containers: *containers}}
sidecar-storage:
  - kind: Pod
    metadata: {name: logger}
    spec:
      nodeName: node-1
      containers: *containers
      initContainers: [{name: side, image: registry.lab/none, restartPolicy: Always, resources: {limits: {ephemeral-storage: 1Mi}}}]
node-labels:
  - {kind: CSINode, metadata: {name: other}, spec: {drivers: [{name: disks.test, nodeID: a, topologyKeys: [topology.kubernetes.io/zone, disks.k8s.io/rack]}]}}
registry-roles:
  - {kind: ClusterRole, metadata: {name: pusher}, rules: [{nonResourceURLs: [/v2/*], verbs: ["*"]}]}
custom-dns:
  - {kind: ConfigMap, metadata: {name: coredns-custom, namespace: kube-system}, data: {a.override: "rewrite name a.test b.test"}}
named-escalation:
  - {kind: Role, metadata: {name: granter}, rules: [{apiGroups: [rbac.authorization.k8s.io], resources: [roles], verbs: [escalate], resourceNames: [app]}]}
standby-pods:
  - {kind: Pod, metadata: {name: follower}, spec: {containers: [{name: app, image: registry.lab/none, readinessProbe: {exec: {command: [is-leader]}}}]}}
webhook-paths:
  - kind: ValidatingWebhookConfiguration
    metadata: {name: slash}
    webhooks:
      - {name: slash.example.com, clientConfig: {service: {namespace: default, name: web, path: /validate/}}, sideEffects: None, admissionReviewVersions: [v1]}
