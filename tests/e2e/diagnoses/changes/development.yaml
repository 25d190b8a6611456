# Kinds of change that `steer why` was developed with. `Change` in cases.py describes the fields.
other-image: {at: container/image, to: ['busybox:1.36'], field: 'image.*@new'}
init-command: {at: pod/initContainers/*/command/0, do: misspell, field: '@new'}
command: {at: container/command/0, do: misspell, field: '@new'}
unknown-flag: {at: container/args/0, to: [--listen=8080, --http-port=8080], field: '@new'}
no-variable: {at: container/env/LOG_LEVEL|OUTPUT_DIR|HTTP_PORT|DB_PASSWORD, do: remove, field: '@key'}
bind-address: {at: container/env/BIND_ADDRESS/value, to: [127.0.0.1], field: BIND_ADDRESS}
env-from-reference: {at: container/envFrom/*/configMapRef/name, do: misspell, field: 'configMapRef|@new'}
probe-scheme: {at: container/readinessProbe/httpGet/+scheme, to: [HTTPS], field: 'scheme|uses HTTPS'}
sub-path: {at: container/volumeMounts/*/subPath, do: misspell, field: 'subPath'}
read-only-root: {at: container/+securityContext/+readOnlyRootFilesystem, to: [true], of: [Deployment/shop, StatefulSet/postgres, DaemonSet/exporter], field: 'read-?Only ?Root ?File ?system'}
no-fs-group: {at: pod/securityContext/fsGroup, do: remove, field: fsGroup, counterpart: 'defaultMode|runAsUser'}
post-start: {at: container/+lifecycle, to: [postStart: {exec: {command: [cat, /etc/licence]}}], field: postStart}
host-path: {at: pod/volumes/*/hostPath/path, do: misspell, field: 'host ?Path'}
account-reference: {at: pod/serviceAccountName, do: misspell, field: 'serviceAccountName|@new'}
no-token: {at: pod/+automountServiceAccountToken, to: [false], of: [DaemonSet/exporter], field: automountServiceAccountToken}
readiness-gate: {at: pod/+readinessGates, to: [[conditionType: example.com/registered]], field: 'readiness ?Gate'}
dns-policy: {at: pod/+dnsPolicy, to: [Default], of: [Deployment/shop, Deployment/frontend, DaemonSet/exporter], field: dnsPolicy}
job-deadline: {at: CronJob/spec/jobTemplate/spec/+activeDeadlineSeconds, to: [2], field: 'activeDeadlineSeconds'}
service-protocol: {at: Service/spec/ports/*/+protocol, to: [UDP], field: 'protocol|UDP'}
ingress-port: {at: Ingress/spec/rules/*/http/paths/*/backend/service/port/number, to: [8080], field: 'port.*@new'}
no-config-map: {at: ConfigMap, do: delete}
password: {at: Secret/stringData/db-password, do: misspell, field: '@key|DB_PASSWORD'}
secret-key: {at: Secret/stringData/*, do: remove, field: '@key'}
role-verbs: {at: Role/rules/*/verbs, to: [[get, watch]], field: 'verbs?\b|\blist\b'}
claim-volume: {at: PersistentVolumeClaim/spec/+volumeName, to: [old-disk], field: 'volumeName|@new', immutable: true}
quota: {at: ResourceQuota, do: add, to: [hard: {requests.memory: 2Mi}], field: 'memory'}
pod-security: {at: Namespace/metadata/+labels, to: [pod-security.kubernetes.io/enforce: restricted], field: 'enforce|Pod ?Security'}
flag-value: {at: container/args/1, do: misspell, field: 'args\[1|argument.*site|--config'}
listen-port: {at: container/env/HTTP_PORT/value, do: increase, field: HTTP_PORT}
field-reference: {at: container/env/POD_NAMESPACE/valueFrom/fieldRef/fieldPath, to: [metadata.name], field: 'POD_NAMESPACE|fieldPath', counterpart: 'role|may not list'}
memory-limit: {at: container/resources/limits/memory, to: [10Mi, 12Mi], of: [Deployment/shop], field: 'limits.memory|memory limit'}
cpu-request: {at: container/resources/requests/cpu, to: ['100', '250'], field: 'requests.cpu|cpu request|request.{0,30}cpu'}
liveness-port: {at: container/livenessProbe/httpGet/port, do: increase, field: 'liveness ?Probe.*(port|@new)'}
port-name: {at: container/ports/http/name, to: [webui], of: [Deployment/site], field: 'port.{0,40}@new'}
mount-path: {at: container/volumeMounts/*/mountPath, do: misspell, of: [Deployment/site, StatefulSet/postgres, CronJob/report], field: '@new'}
no-mount: {at: container/volumeMounts/cache|users|proc|pages, do: remove, field: 'volume(Mounts\[|s\[| )@key', counterpart: 'read-?only ?root'}
non-root: {at: pod/+securityContext/+runAsNonRoot, to: [true], of: [Deployment/shop, Deployment/store, CronJob/report], field: runAsNonRoot}
capabilities: {at: container/+securityContext/+capabilities, to: [drop: [ALL]], of: [DaemonSet/exporter], field: capabilit}
volume-reference: {at: pod/volumes/*/configMap|secret/name|secretName, do: misspell, field: '@new'}
pod-affinity: {at: pod/+affinity, to: [podAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cache}}}]}], field: affinity}
priority-class: {at: pod/+priorityClassName, to: [business-critical], field: 'priority ?Class'}
host-alias: {at: pod/+hostAliases, to: [[{ip: 127.0.0.9, hostnames: [postgres, store]}]], of: [Deployment/shop, Deployment/frontend], field: 'host ?Alias'}
backend-scaled-to-zero: {at: Deployment|StatefulSet/spec/+replicas, to: [0], of: [Deployment/store, StatefulSet/postgres], field: 'replicas|scaled to (0|zero)'}
ingress-backend: {at: Ingress/spec/rules/*/http/paths/*/backend/service/name, do: misspell, field: 'backend|@new'}
configured-host: {at: ConfigMap/data/DB_HOST, do: misspell, field: '@key'}
configured-port: {at: ConfigMap/data/DB_PORT, do: increase, field: '@key'}
configuration-file: {at: ConfigMap/data/site.conf, to: ["docroot /content\n", "root /public\n"], field: '@key'}
configuration-key: {at: ConfigMap/data/DB_HOST|home|layout.txt|site.conf, do: remove, field: '@key'}
no-account: {at: ServiceAccount, do: delete}
binding-subject: {at: RoleBinding/subjects/*/name|namespace, do: misspell, field: 'subject|@new', counterpart: 'role|may not list'}
policy-peer: {at: NetworkPolicy/spec/ingress/*/from/*/podSelector/matchLabels/*, do: misspell, field: 'podSelector|@new'}
node-label: {at: Node/metadata/labels/pool, do: misspell, field: 'pool', counterpart: 'node ?selector'}
node-cordon: {at: Node/spec/unschedulable, to: [true], field: 'spec.unschedulable|cordon'}
node-power: {at: Node, do: delete, field: 'not ready|NotReady|unreachable|lost|heartbeat|stopped (report|respond)|not (report|respond)'}
