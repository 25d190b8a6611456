# The fixed objects of `steer monitoring install`. manifests.py adds the images, the sizes and the configuration.
apiVersion: v1
kind: Namespace
metadata: {name: steersman-monitoring}
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: prometheus}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: steersman-monitoring, labels: {app.kubernetes.io/name: prometheus}}
rules:
  - {apiGroups: [""], resources: [nodes/metrics, pods/proxy], verbs: [get]}
  - {nonResourceURLs: [/metrics, /metrics/state, /metrics/targets/*], verbs: [get]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: steersman-monitoring, labels: {app.kubernetes.io/name: prometheus}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: steersman-monitoring}
subjects: [{kind: ServiceAccount, name: prometheus, namespace: steersman-monitoring}]
---
# A node under pressure evicts these pods after the applications' pods. They never preempt a pod.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: steersman-monitoring}
value: 1000000000
preemptionPolicy: Never
---
# Prometheus has no authentication, and its metrics describe every namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: prometheus}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: prometheus}}
  ingress:
    - {from: [{podSelector: {}}], ports: [{port: 9090}]}
    - {from: [{podSelector: {matchLabels: {app.kubernetes.io/name: standby}}}], ports: [{port: 9093}]}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: prometheus}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 5Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: prometheus}
spec:
  selector: {app.kubernetes.io/name: prometheus}
  ports: [{name: http, port: 9090}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prometheus}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: prometheus}}
  template:
    metadata: {labels: {app.kubernetes.io/name: prometheus}}
    spec:
      serviceAccountName: prometheus
      priorityClassName: steersman-monitoring
      securityContext:
        {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: prometheus
          args: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
          ports: [{name: http, containerPort: 9090}]
          readinessProbe: {httpGet: {path: /-/ready, port: http}, periodSeconds: 2}
          resources: {requests: {cpu: 50m, memory: 128Mi}}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /prometheus}
            - {name: config, mountPath: /etc/prometheus}
            - {name: rules, mountPath: /etc/prometheus-rules}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: prometheus}}
        - {name: config, configMap: {name: prometheus}}
        - {name: rules, configMap: {name: prometheus-rules}}
---
# Holds the users, and the dashboards that they make.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: grafana}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: v1
kind: Service
metadata: {name: grafana}
spec:
  selector: {app.kubernetes.io/name: grafana}
  ports: [{name: http, port: 3000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: grafana}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app.kubernetes.io/name: grafana}}
  template:
    metadata: {labels: {app.kubernetes.io/name: grafana}}
    spec:
      automountServiceAccountToken: false
      priorityClassName: steersman-monitoring
      securityContext:
        {runAsNonRoot: true, runAsUser: 472, runAsGroup: 472, fsGroup: 472, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: grafana
          env:
            - {name: GF_SECURITY_ADMIN_PASSWORD, valueFrom: {secretKeyRef: {name: grafana, key: password}}}
            - {name: GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH, value: /etc/grafana/dashboards/steersman/cluster.json}
            - {name: GF_ANALYTICS_REPORTING_ENABLED, value: "false"}
            # Grafana 13.2 would replace its Prometheus plug-in at start, and lose it if the download fails.
            - {name: GF_PLUGINS_PREINSTALL_AUTO_UPDATE, value: "false"}
            # It would also download the latest version of several apps.
            - {name: GF_PLUGINS_PREINSTALL_DISABLED, value: "true"}
          ports: [{name: http, containerPort: 3000}]
          readinessProbe: {httpGet: {path: /api/health, port: http}, periodSeconds: 2}
          resources: {requests: {cpu: 50m, memory: 384Mi}}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts:
            - {name: data, mountPath: /var/lib/grafana}
            - {name: datasources, mountPath: /etc/grafana/provisioning/datasources}
            - {name: providers, mountPath: /etc/grafana/provisioning/dashboards}
            - {name: dashboards, mountPath: /etc/grafana/dashboards/steersman}
      volumes:
        - {name: data, persistentVolumeClaim: {claimName: grafana}}
        - {name: datasources, secret: {secretName: grafana-datasources}}
        - {name: providers, configMap: {name: grafana-providers}}
        - {name: dashboards, configMap: {name: grafana-dashboards}}
