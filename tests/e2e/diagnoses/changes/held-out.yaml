# Kinds of change that were unknown to `steer why` when its accuracy was measured. A new measurement needs new kinds.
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
