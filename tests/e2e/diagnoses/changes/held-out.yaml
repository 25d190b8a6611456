# Kinds of change that were unknown to `steer why` when its accuracy was measured. A new measurement needs new kinds.
host-network: {at: pod/+hostNetwork, to: [true], of: [Deployment/shop, DaemonSet/exporter], field: 'host ?Network', counterpart: dnsPolicy}
zone-affinity: {at: pod/+affinity, to: [nodeAffinity: {requiredDuringSchedulingIgnoredDuringExecution: {nodeSelectorTerms: [matchExpressions: [{key: topology.kubernetes.io/zone, operator: In, values: [eu-west-1a]}]]}}], field: affinity}
spread-key: {at: pod/+topologySpreadConstraints, to: [[{maxSkew: 1, topologyKey: example.com/rack, whenUnsatisfiable: DoNotSchedule, labelSelector: {}}]], field: 'topology ?Spread|spread constraint|topologyKey'}
anti-affinity: {at: pod/+affinity, to: [podAntiAffinity: {requiredDuringSchedulingIgnoredDuringExecution: [{topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: guestbook}}}]}], of: [Deployment/frontend, Deployment/store], field: 'anti-?affinity'}
memory-unit: {at: container/resources, to: [{requests: {memory: 64m}, limits: {memory: 128m}}], field: 'limits.memory|memory limit|memory.*128m'}
command-as-one-word: {at: container/command, to: [['/usr/bin/site --port=8080']], of: [Deployment/site], field: 'command'}
shell-drops-arguments: {at: container/command, to: [[sh, -c, /usr/bin/site]], of: [Deployment/site], field: 'command', counterpart: args}
undefined-reference: {at: container/args/0, to: ['--port=$(PORT)'], field: 'args\[0|--port=|arg.*\$\(PORT'}
sidecar-as-init: {at: pod/+initContainers, to: [[{name: log-shipper, image: 'busybox:1.36', command: [tail, -f, /dev/null]}]], of: [Deployment/site, Deployment/store, CronJob/report], field: 'init ?Container.*log-shipper'}
secret-for-config-map: {at: container/envFrom/0, to: [secretRef: {name: shop-env}], of: [Deployment/shop], field: 'secretRef|envFrom', counterpart: 'Secret shop-env'}
probe-needs-login: {at: container/+livenessProbe, to: [{httpGet: {path: /rows, port: 5432}, periodSeconds: 2, failureThreshold: 1}], of: [StatefulSet/postgres], field: 'liveness ?Probe'}
grpc-probe: {at: container/readinessProbe, to: [{grpc: {port: 8080}, periodSeconds: 5}], of: [Deployment/site, Deployment/frontend], field: 'readiness ?Probe.*grpc|grpc.*probe'}
csi-driver: {at: pod/volumes/users, to: [{name: users, csi: {driver: secrets-store.csi.k8s.io, readOnly: true}}], field: 'csi.driver|secrets-store'}
egress-without-dns: {at: NetworkPolicy, do: add, to: [{podSelector: {}, policyTypes: [Egress], egress: [to: [podSelector: {}]]}], of: [Deployment/shop, Deployment/frontend], field: 'egress|outgoing'}
policy-namespace: {at: NetworkPolicy/spec/ingress/*/from/*/+namespaceSelector, to: [matchLabels: {name: shop}], field: 'namespace ?Selector|name=shop'}
role-group: {at: Role/rules/*/apiGroups, to: [[v1], [core]], field: 'api ?Group', counterpart: 'may not list'}
binding-kind: {at: RoleBinding/roleRef/kind, to: [ClusterRole], field: 'roleRef|ClusterRole exporter', counterpart: 'may not list', immutable: true}
password-newline: {at: Secret/stringData/db-password, to: ["correct-horse\n"], field: '@key|DB_PASSWORD'}
line-endings: {at: ConfigMap/data/site.conf, to: ["root /content\r\n"], field: '@key'}
quota-needs-limits: {at: ResourceQuota, do: add, to: [hard: {limits.cpu: '4'}], field: 'limits.cpu|cpu limit'}
