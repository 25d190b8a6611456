# More kinds of change that `steer why` was developed with, mostly before the first start. It still misses some.
no-args: {at: container/args, do: remove, field: args}
flag-port: {at: container/args/0, to: [--port=8081], field: 'args\[0|--port'}
extra-args: {at: container/+args, to: [[wait]], of: [Deployment/shop], field: args}
sleep-command: {at: container/+command, to: [[sleep, '9999']], of: [Deployment/store], field: command}
no-env-from: {at: container/envFrom, do: remove, of: [Deployment/shop], field: envFrom}
env-prefix: {at: container/envFrom/*/+prefix, to: [APP_], of: [Deployment/shop], field: prefix}
variable-name: {at: container/env/DB_PASSWORD|OUTPUT_DIR/name, do: misspell, field: '@new'}
path-variable: {at: container/+env, to: [[{name: PATH, value: /opt/bin}]], of: [Deployment/site], field: '\bPATH\b'}
proxy-variable: {at: container/+env, to: [[{name: http_proxy, value: 'http://127.0.0.1:3128'}]], of: [Deployment/frontend], field: http_proxy}
no-working-directory: {at: container/workingDir, do: remove, field: workingDir}
container-port: {at: container/ports/http/containerPort, do: increase, of: [Deployment/site], field: containerPort}
probed-container-port: {at: container/ports/http/containerPort, do: increase, of: [Deployment/store], field: containerPort}
port-protocol: {at: container/ports/http/+protocol, to: [UDP], of: [Deployment/store], field: 'protocol|UDP'}
probe-delay: {at: container/readinessProbe/+initialDelaySeconds, to: [3000], field: initialDelaySeconds}
probe-successes: {at: container/readinessProbe/+successThreshold, to: [300], field: successThreshold}
probe-period: {at: container/startupProbe/periodSeconds, to: [2000], field: periodSeconds}
probe-host: {at: container/readinessProbe/httpGet/+host, to: [127.0.0.1], field: 'httpGet.host'}
probe-port-name: {at: container/readinessProbe/tcpSocket/port, to: [webui], field: '@new'}
liveness-path: {at: container/livenessProbe/httpGet/path, do: misspell, field: 'liveness ?Probe.*@new'}
liveness-command: {at: container/+livenessProbe, to: [{exec: {command: [pg_isready]}, periodSeconds: 2}], of: [StatefulSet/postgres], field: 'liveness ?Probe'}
startup-port: {at: container/startupProbe/tcpSocket/port, do: increase, field: 'startup ?Probe.*@new'}
root-user: {at: container/securityContext/runAsUser, to: [0], of: [StatefulSet/postgres], field: runAsUser}
no-user: {at: container/securityContext, do: remove, of: [StatefulSet/postgres], field: 'securityContext|runAsUser'}
seccomp: {at: pod/+securityContext/+seccompProfile, to: [{type: Localhost, localhostProfile: audit.json}], field: 'seccomp ?Profile'}
sysctl: {at: pod/+securityContext/+sysctls, to: [[{name: kernel.msgmax, value: '65536'}]], field: sysctl}
runtime-class: {at: pod/+runtimeClassName, to: [gvisor], field: 'runtime ?Class'}
node-name: {at: pod/+nodeName, to: [worker-7], field: nodeName}
item-path: {at: pod/volumes/*/configMap/items/*/path, do: misspell, field: 'items|@new'}
no-items: {at: pod/volumes/*/configMap/items, do: remove, field: items}
no-sub-path: {at: container/volumeMounts/*/subPath, do: remove, field: subPath}
extra-sub-path: {at: container/volumeMounts/users/+subPath, to: [password], field: subPath}
other-secret: {at: pod/volumes/users/secret/secretName, to: [shop-login], field: 'secretName|@new'}
other-volume: {at: container/volumeMounts/cache/name, to: [pages], field: 'volumeMounts'}
hiding-mount: {at: container/volumeMounts/data/mountPath, to: [/usr/bin], of: [Deployment/store], field: mountPath}
hidden-content: {at: container/volumeMounts/data/mountPath, to: [/srv], of: [Deployment/store], field: mountPath}
host-path-type: {at: pod/volumes/*/hostPath/type, to: [File], field: 'hostPath.type'}
other-host-path: {at: pod/volumes/*/hostPath/path, to: [/sys], field: hostPath}
read-only-claim: {at: pod/volumes/*/persistentVolumeClaim/+readOnly, to: [true], field: 'readOnly\b'}
size-limit: {at: pod/volumes/cache/emptyDir/+sizeLimit, to: ['1'], field: sizeLimit}
storage-limit: {at: container/resources/limits/+ephemeral-storage, to: [1Ki], of: [Deployment/shop], field: ephemeral-storage}
cpu-limit: {at: container/resources/limits/+cpu, to: [1m], of: [Deployment/shop], field: 'limits.cpu'}
device: {at: container/resources/limits, to: [example.com/gpu: 1], field: 'example.com/gpu'}
pod-deadline: {at: pod/+activeDeadlineSeconds, to: [2], of: [CronJob/report], field: activeDeadlineSeconds}
suspended: {at: CronJob/spec/+suspend, to: [true], field: suspend}
job-suspended: {at: CronJob/spec/jobTemplate/spec/+suspend, to: [true], field: suspend}
no-parallelism: {at: CronJob/spec/jobTemplate/spec/+parallelism, to: [0], field: parallelism}
job-gate: {at: pod/+schedulingGates, to: [[name: example.com/queue]], of: [CronJob/report], field: 'scheduling ?Gate'}
paused: {at: Deployment/spec/+paused, to: [true], field: paused, immutable: true}
daemon-selector: {at: pod/nodeSelector/*, do: misspell, of: [DaemonSet/exporter], field: nodeSelector}
default-account: {at: pod/serviceAccountName, do: remove, of: [DaemonSet/exporter], field: serviceAccountName}
account-token: {at: ServiceAccount/+automountServiceAccountToken, to: [false], of: [ServiceAccount/exporter], field: automount}
role-resources: {at: Role/rules/*/resources, to: [[pod]], field: resources}
role-reference: {at: RoleBinding/roleRef/name, do: misspell, field: 'roleRef|@new', immutable: true}
no-binding: {at: RoleBinding, do: delete, counterpart: 'not bound'}
dns-options: {at: pod/+dnsConfig, to: [options: [{name: ndots, value: '0'}]], of: [DaemonSet/exporter], field: 'dnsConfig|ndots'}
host-name: {at: pod/+hostname, to: [postgres], of: [Deployment/shop], field: hostname}
server-password: {at: Secret/stringData/password, do: misspell, field: '@key'}
empty-host: {at: ConfigMap/data/DB_HOST, to: [localhost], field: '@key'}
other-namespace: {at: ConfigMap/data/DB_HOST, to: [postgres.default], field: '@key'}
backend-selector: {at: Service/spec/selector/tier, do: misspell, of: [Service/store], field: selector}
other-selector: {at: Service/spec/selector/tier, to: [store], of: [Service/frontend], field: selector}
no-selector: {at: Service/spec/selector, do: remove, of: [Service/frontend], field: selector}
backend-port: {at: Service/spec/ports/*/port, do: increase, of: [Service/store], field: 'port.*@new'}
front-port: {at: Service/spec/ports/*/port, do: increase, of: [Service/shop], field: 'port.*@new'}
backend-target: {at: Service/spec/ports/*/targetPort, to: [8000], of: [Service/store], field: targetPort}
headless: {at: Service/spec/+clusterIP, to: [None], of: [Service/shop], field: 'clusterIP|headless', immutable: true}
alias: {at: Service/spec, to: [{type: ExternalName, externalName: db.default.svc.cluster.local}], of: [Service/postgres], field: externalName}
ingress-host: {at: Ingress/spec/rules/*/host, do: misspell, field: 'host'}
ingress-path: {at: Ingress/spec/rules/*/http/paths/*/path, to: [/app], field: 'path'}
ingress-rewrite: {at: Ingress/metadata/+annotations, to: [nginx.ingress.kubernetes.io/rewrite-target: /app], field: rewrite-target}
ingress-protocol: {at: Ingress/metadata/+annotations, to: [nginx.ingress.kubernetes.io/backend-protocol: HTTPS], field: backend-protocol}
ingress-sources: {at: Ingress/metadata/+annotations, to: [nginx.ingress.kubernetes.io/whitelist-source-range: 192.0.2.0/24], field: source-range}
policy-protocol: {at: NetworkPolicy/spec/ingress/*/ports/*/+protocol, to: [UDP], field: 'protocol|UDP'}
policy-subject: {at: NetworkPolicy/spec/podSelector, to: [{}], field: podSelector}
client-label: {at: Deployment/spec/template/metadata/labels/role, do: remove, field: 'label.*role', counterpart: NetworkPolicy}
server-label: {at: StatefulSet/spec/template/metadata/labels/role, do: remove, field: 'label.*role', counterpart: selector}
isolated-backend: {at: NetworkPolicy, do: add, to: [podSelector: {matchLabels: {tier: store}}], of: [Deployment/store], field: 'ingress|incoming'}
api-egress: {at: NetworkPolicy, do: add, to: [{podSelector: {}, policyTypes: [Egress]}], of: [DaemonSet/exporter], field: 'egress|outgoing'}
claim-mode: {at: PersistentVolumeClaim/spec/accessModes, to: [[ReadWriteMany]], field: accessModes, immutable: true}
claim-block: {at: PersistentVolumeClaim/spec/+volumeMode, to: [Block], field: volumeMode, immutable: true}
claim-size: {at: PersistentVolumeClaim/spec/resources/requests/storage, to: [900Ti], field: 'requests.storage|@new', immutable: true}
claim-source: {at: PersistentVolumeClaim/spec/+dataSource, to: [{kind: PersistentVolumeClaim, name: old}], field: dataSource, immutable: true}
template-class: {at: StatefulSet/spec/volumeClaimTemplates/*/spec/+storageClassName, to: [gp3], field: 'storage ?Class', immutable: true}
claim-quota: {at: ResourceQuota, do: add, to: [hard: {persistentvolumeclaims: '0'}], of: [StatefulSet/postgres], field: persistentvolumeclaims}
default-limit: {at: LimitRange, do: add, to: [limits: [{type: Container, default: {memory: 100Ki}}]], of: [Deployment/shop], field: 'default|limits'}
