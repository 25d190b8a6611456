apiVersion: apps/v1
kind: Deployment
metadata:
  labels: {app.kubernetes.io/name: web, app.kubernetes.io/version: "1.2"}
  annotations: {example.test/owner: shop}
spec:
  replicas: 2
  revisionHistoryLimit: 3
  selector: {matchLabels: {app: web}}
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 1, maxUnavailable: 0}}
  template:
    metadata: {labels: {app: web}, annotations: {checksum/config: 5f3a}}
    spec:
      securityContext: {runAsNonRoot: true, runAsUser: 1000, fsGroup: 1000, seccompProfile: {type: RuntimeDefault}}
      imagePullSecrets: [{name: registry}]
      initContainers:
        - {name: migrate, image: "example.test/web:1.2", command: [web, migrate]}
      containers:
        - name: web
          image: example.test/web:1.2
          args: [--port=8080, --verbose]
          ports: [{name: http, containerPort: 8080}, {name: metrics, containerPort: 9090, protocol: TCP}]
          env:
            - {name: MODE, value: production}
            - {name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
            - {name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}
          envFrom: [{configMapRef: {name: web}}]
          resources: {requests: {cpu: 100m, memory: 128Mi}, limits: {memory: 256Mi}}
          readinessProbe: {httpGet: {path: /ready, port: http}, periodSeconds: 5}
          livenessProbe: {tcpSocket: {port: 8080}, initialDelaySeconds: 10}
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/web, readOnly: true}, {name: tmp, mountPath: /tmp}]
      volumes:
        - {name: config, configMap: {name: web, items: [{key: web.conf, path: web.conf}]}}
        - {name: tmp, emptyDir: {}}
---
# As `kubectl create deployment --dry-run` prints it.
apiVersion: apps/v1
kind: Deployment
metadata: {labels: {app: api}}
spec:
  replicas: 1
  selector: {matchLabels: {app: api}}
  strategy: {}
  template:
    metadata: {creationTimestamp: null, labels: {app: api}}
    spec: {containers: [{name: api, image: api, resources: {}}]}
---
apiVersion: apps/v1
kind: Deployment
spec:
  strategy: {type: Recreate}
  selector: {matchExpressions: [{key: app, operator: In, values: [cache]}]}
  template:
    metadata: {labels: {app: cache}}
    spec:
      nodeSelector: {kubernetes.io/os: linux}
      tolerations: [{key: dedicated, operator: Equal, value: cache, effect: NoSchedule}]
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 50
              podAffinityTerm: {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {app: cache}}}
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/arch, operator: In, values: [amd64]}]}]
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector: {matchLabels: {app: cache}}
      containers:
        - {name: cache, image: "cache:7", lifecycle: {preStop: {exec: {command: [sleep, "5"]}}}}
        - {name: exporter, image: exporter, imagePullPolicy: IfNotPresent}
---
apiVersion: apps/v1
kind: StatefulSet
spec:
  replicas: 3
  serviceName: db
  selector: {matchLabels: {app: db}}
  updateStrategy: {type: RollingUpdate, rollingUpdate: {partition: 0}}
  template:
    metadata: {labels: {app: db}}
    spec:
      terminationGracePeriodSeconds: 60
      containers:
        - name: db
          image: db:16
          ports: [{name: sql, containerPort: 5432}]
          startupProbe: {exec: {command: [db, ping]}, failureThreshold: 30}
          volumeMounts: [{name: data, mountPath: /var/lib/db, subPath: db}]
  volumeClaimTemplates:
    - metadata: {name: data}
      spec: {accessModes: [ReadWriteOnce], storageClassName: slow, resources: {requests: {storage: 1Gi}}}
---
apiVersion: apps/v1
kind: DaemonSet
spec:
  selector: {matchLabels: {app: agent}}
  updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
  template:
    metadata: {labels: {app: agent}}
    spec:
      hostNetwork: true
      dnsPolicy: ClusterFirstWithHostNet
      containers:
        - name: agent
          image: agent:3
          ports: [{name: dns, containerPort: 53, protocol: UDP}]
          securityContext: {privileged: true}
          volumeMounts: [{name: logs, mountPath: /logs, mountPropagation: HostToContainer}]
      volumes: [{name: logs, hostPath: {path: /var/log, type: Directory}}]
---
apiVersion: apps/v1
kind: ReplicaSet
spec:
  replicas: 1
  selector: {matchLabels: {app: worker}}
  template:
    metadata: {labels: {app: worker}}
    spec: {containers: [{name: worker, image: "worker:1"}]}
---
apiVersion: v1
kind: ReplicationController
spec:
  replicas: 1
  selector: {app: legacy}
  template:
    metadata: {labels: {app: legacy}}
    spec: {containers: [{name: legacy, image: "legacy:1"}]}
---
# As `kubectl create job --dry-run` prints it.
apiVersion: batch/v1
kind: Job
spec:
  template:
    metadata: {}
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: migrate, resources: {}}]
---
apiVersion: batch/v1
kind: Job
spec:
  completionMode: Indexed
  completions: 2
  parallelism: 2
  backoffLimit: 1
  activeDeadlineSeconds: 600
  podFailurePolicy: {rules: [{action: FailJob, onExitCodes: {operator: In, values: [42]}}]}
  template:
    metadata: {labels: {app: render}}
    spec:
      restartPolicy: Never
      containers: [{name: render, image: "render:2", command: [render]}]
---
apiVersion: batch/v1
kind: CronJob
spec:
  schedule: 30 2 * * *
  timeZone: Europe/Berlin
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      ttlSecondsAfterFinished: 3600
      template:
        spec:
          restartPolicy: OnFailure
          containers: [{name: backup, image: "backup:1", args: [--all]}]
---
apiVersion: v1
kind: Pod
metadata: {labels: {run: shell}}
spec:
  restartPolicy: Never
  containers: [{name: shell, image: "busybox:1", command: [sh], stdin: true, tty: true}]
---
apiVersion: v1
kind: Pod
spec:
  automountServiceAccountToken: false
  hostAliases: [{ip: 10.1.2.3, hostnames: [db.example.test]}]
  dnsConfig: {options: [{name: ndots, value: "2"}]}
  initContainers: [{name: proxy, image: "proxy:1", restartPolicy: Always}]
  containers:
    - name: app
      image: app:1
      resources: {requests: {cpu: 500m, memory: 1Gi}, limits: {cpu: "1", memory: 1Gi}}
      volumeMounts: [{name: identity, mountPath: /identity}]
  volumes:
    - {name: tls, secret: {secretName: tls, defaultMode: 256}}
    - {name: data, persistentVolumeClaim: {claimName: data}}
    - name: identity
      projected:
        sources:
          - serviceAccountToken: {path: token, audience: vault, expirationSeconds: 3600}
          - downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  minReplicas: 2
  maxReplicas: 10
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 70}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 60, policies: [{type: Pods, value: 1, periodSeconds: 30}]}}
---
apiVersion: autoscaling/v1
kind: HorizontalPodAutoscaler
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: api}
  maxReplicas: 3
  targetCPUUtilizationPercentage: 50
---
apiVersion: policy/v1
kind: PodDisruptionBudget
spec: {minAvailable: 1, selector: {matchLabels: {app: db}}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
spec: {maxUnavailable: 25%, selector: {matchLabels: {app: web, tier: front}}}
---
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
value: 1000
description: Databases
---
apiVersion: node.k8s.io/v1
kind: RuntimeClass
handler: crun
overhead: {podFixed: {cpu: 100m}}
scheduling: {nodeSelector: {runtime: crun}}
