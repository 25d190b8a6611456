# Kinds of change that do not count as held out: they were seen in development, or resemble one that was.
image-name: {at: container/image, do: misspell, field: 'image.*@new'}
no-command: {at: container/command, do: remove, field: 'command'}
working-directory: {at: container/workingDir, do: misspell, field: 'working ?Dir'}
variable-value: {at: container/env/LOG_LEVEL|OUTPUT_DIR/value, do: misspell, field: 'LOG_LEVEL|OUTPUT_DIR'}
secret-key-reference: {at: container/env/*/valueFrom/secretKeyRef/key, do: misspell, field: 'secretKeyRef|@new'}
readiness-path: {at: container/readinessProbe/httpGet/path, do: misspell, field: 'readiness ?Probe.*(path|@new)'}
readiness-port: {at: container/readinessProbe/httpGet|tcpSocket/port, to: [8000, 9090], field: 'readiness ?Probe.*(port|@new)'}
startup-threshold: {at: container/startupProbe/failureThreshold, to: [1], field: 'failureThreshold', counterpart: 'startup ?probe'}
read-only-mount: {at: container/volumeMounts/data|cache/+readOnly, to: [true], field: 'readOnly\b|mount.{0,50}read-only'}
user: {at: container/+securityContext/+runAsUser, to: [1000], of: [DaemonSet/exporter], field: 'runAsUser|runs as (user|uid) 1000'}
file-mode: {at: pod/volumes/config/configMap/+defaultMode, to: [0400], field: 'defaultMode|mode 0?400', counterpart: 'fsGroup|runAsUser'}
volume-item: {at: pod/volumes/*/configMap/items/*/key, do: misspell, field: 'items|@new'}
claim-reference: {at: pod/volumes/*/persistentVolumeClaim/claimName, do: misspell, field: 'claimName|@new'}
node-selector: {at: pod/nodeSelector/*, do: misspell, field: 'node ?Selector'}
scheduler-name: {at: pod/+schedulerName, to: [volcano], field: 'schedulerName|@new'}
pod-label: {at: Deployment|StatefulSet/spec/template/metadata/labels/role, do: misspell, field: 'labels.role|@new', counterpart: 'NetworkPolicy postgres|selector'}
service-selector: {at: Service/spec/selector/*, do: misspell, field: 'selector|selects.*@new'}
target-port: {at: Service/spec/ports/*/targetPort, to: [8000, 9090], field: 'target ?Port'}
service-port: {at: Service/spec/ports/*/port, do: increase, of: [Service/postgres, Service/store, Service/site], field: 'port.*@new'}
no-service: {at: Service, do: delete, of: [Service/postgres, Service/store, Service/site]}
ingress-class: {at: Ingress/spec/+ingressClassName, to: [haproxy], field: 'ingress ?Class|class @new'}
no-secret: {at: Secret, do: delete}
policy-port: {at: NetworkPolicy/spec/ingress/*/ports/*/port, do: increase, field: 'ports\b|@new'}
deny-egress: {at: NetworkPolicy, do: add, to: [{podSelector: {}, policyTypes: [Egress]}], of: [Deployment/shop, Deployment/frontend], field: 'egress|outgoing'}
storage-class: {at: PersistentVolumeClaim/spec/+storageClassName, to: [gp3], field: 'storage ?Class', immutable: true}
limit-range: {at: LimitRange, do: add, to: [limits: [{type: Container, max: {memory: 32Mi}}]], field: 'max.*memory|memory.*(max|at most)'}
node-taint: {at: Node/spec/taints, to: [[{key: dedicated, value: batch, effect: NoExecute}], [{key: dedicated, value: batch, effect: NoSchedule}]], field: 'taint'}
dns-dots: {at: pod/+dnsConfig, to: [options: [{name: ndots, value: '0'}]], of: [DaemonSet/exporter, Deployment/shop], field: 'dnsConfig|ndots'}
runtime-class-variant: {at: pod/+runtimeClassName, to: [gvisor, nvidia], field: 'runtime ?Class'}
node-name-variant: {at: pod/+nodeName, to: [old-worker], of: [Deployment/site, Deployment/shop, StatefulSet/postgres], field: 'nodeName|@new'}
scheduling-gate: {at: pod/+schedulingGates, to: [[name: example.com/quota-check]], field: 'scheduling ?Gate'}
unsafe-sysctl: {at: pod/+securityContext/+sysctls, to: [[{name: net.core.somaxconn, value: '4096'}]], field: 'sysctls|somaxconn'}
seccomp-profile: {at: container/+securityContext/+seccompProfile, to: [{type: Localhost, localhostProfile: profiles/audit.json}], field: 'seccomp ?Profile|localhostProfile'}
root-user-variant: {at: container/securityContext/runAsUser, to: [0], of: [StatefulSet/postgres], field: 'runAsUser|runs as (root|user 0|uid 0)'}
default-account-variant: {at: pod/serviceAccountName, do: remove, of: [DaemonSet/exporter], field: 'serviceAccountName|service ?account (\S+/)?default', counterpart: 'role|may not list'}
gpu-limit: {at: container/resources/limits, to: [{memory: 64Mi, nvidia.com/gpu: 1}], field: 'nvidia.com/gpu'}
storage-limit-variant: {at: container/resources/limits/+ephemeral-storage, to: ['2'], of: [Deployment/site, Deployment/shop, StatefulSet/postgres], field: 'limit.*ephemeral.storage|ephemeral.*limit'}
empty-dir-size: {at: pod/volumes/cache/emptyDir/+sizeLimit, to: ['1'], field: 'size ?Limit'}
no-arguments: {at: container/args, do: remove, field: '\bargs\b|arguments'}
init-without-environment: {at: pod/initContainers/*/envFrom, do: remove, field: 'envFrom', counterpart: DB_HOST}
env-prefix-variant: {at: container/envFrom/*/+prefix, to: [APP_], of: [Deployment/shop], field: 'prefix', counterpart: 'DB_HOST|DB_PORT'}
path-variable-variant: {at: container/+env, to: [[{name: PATH, value: '/opt/tools:$PATH'}]], of: [Deployment/site, StatefulSet/postgres, Deployment/store], field: '(?-i:\bPATH\b)'}
proxy-variable-variant: {at: container/+env, to: [[{name: http_proxy, value: 'http://127.0.0.1:3128'}]], of: [Deployment/frontend], field: 'http_proxy'}
variable-name-variant: {at: container/env/DB_PASSWORD|OUTPUT_DIR|BIND_ADDRESS/name, do: misspell, field: '@new', counterpart: 'DB_PASSWORD|OUTPUT_DIR|BIND_ADDRESS'}
probe-program: {at: container/readinessProbe, to: [{exec: {command: [bash, -c, 'true']}, periodSeconds: 5, timeoutSeconds: 5}], field: 'readiness ?Probe.*(exec|command|bash)'}
probe-host-variant: {at: container/readinessProbe|livenessProbe/httpGet/+host, to: [127.0.0.1], field: 'httpGet.host|probe.*\bhost\b'}
probe-delay-variant: {at: container/readinessProbe/+initialDelaySeconds, to: [5000], field: 'initial ?Delay'}
mount-hides-program: {at: container/volumeMounts/data/mountPath, to: [/usr/bin], of: [Deployment/store, CronJob/report], field: 'mountPath|(mount|volume).*/usr/bin(?!/)'}
directory-for-file: {at: container/volumeMounts/config/subPath, do: remove, field: subPath}
item-path-variant: {at: pod/volumes/pages/configMap/items/*/path, to: [home.html], field: 'items|@new'}
other-secret-variant: {at: pod/volumes/users/secret/secretName, to: [shop-login], field: 'secretName|@new'}
host-path-type-variant: {at: pod/volumes/*/hostPath/type, to: [File, Socket], field: 'hostPath.*type|type.*@new', counterpart: 'host ?Path'}
block-claim: {at: PersistentVolumeClaim/spec/+volumeMode, to: [Block], field: 'volume ?Mode|\bBlock\b', immutable: true}
claim-access-mode: {at: PersistentVolumeClaim/spec/accessModes, to: [[ReadWriteMany]], field: 'access ?Mode|ReadWriteMany', immutable: true}
job-parallelism: {at: CronJob/spec/jobTemplate/spec/+parallelism, to: [0], field: parallelism}
no-selector-variant: {at: Service/spec/selector, do: remove, field: selector}
external-name: {at: Service/spec, to: [{type: ExternalName, externalName: postgres.databases.svc.cluster.local}], of: [Service/postgres], field: 'external ?Name'}
headless-service: {at: Service/spec/+clusterIP, to: [None], of: [Service/shop, Service/frontend, Service/exporter], field: 'clusterIP|headless', immutable: true}
container-port-variant: {at: container/ports/http/containerPort, to: [80], field: 'container ?Port', counterpart: 'port 80\b'}
ingress-host-variant: {at: Ingress/spec/rules/*/host, do: misspell, field: '\]\.host|@new', counterpart: 'no (Ingress|route)'}
ingress-path-variant: {at: Ingress/spec/rules/*/http/paths/*/path, to: [/app], field: '\]\.path\b|@new', counterpart: 'path'}
backend-protocol: {at: Ingress/metadata/+annotations, to: [nginx.ingress.kubernetes.io/backend-protocol: HTTPS], field: backend-protocol}
source-range: {at: Ingress/metadata/+annotations, to: [nginx.ingress.kubernetes.io/whitelist-source-range: 192.0.2.0/24], field: source-range}
