# The fixed parts of an installation with notifications. manifests.py adds the images and the configuration.
#
# This container joins the pod of each Prometheus, which therefore reaches it without DNS or Service rules.
name: alertmanager
args: [--config.file=/etc/alertmanager/alertmanager.yml]
ports: [{name: alertmanager, containerPort: 9093}]
readinessProbe: {httpGet: {path: /-/ready, port: alertmanager}, periodSeconds: 2}
resources: {requests: {cpu: 5m, memory: 24Mi}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
volumeMounts: [{name: alertmanager, mountPath: /etc/alertmanager}]
---
# This init container runs again after a reboot, and after Prometheus has exited.
name: forget-sent-alerts
command: [rm, -f]
resources: {requests: {cpu: 5m, memory: 8Mi}}
terminationMessagePolicy: FallbackToLogsOnError
securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
volumeMounts: [{name: data, mountPath: /data}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: standby}
spec:
  podSelector: {matchLabels: {app.kubernetes.io/name: standby}}
  policyTypes: [Ingress]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: standby}
spec:
  # Recreate would wait for an old pod on a dead node.
  strategy: {type: RollingUpdate, rollingUpdate: {maxSurge: 0, maxUnavailable: 1}}
  selector: {matchLabels: {app.kubernetes.io/name: standby}}
  template:
    metadata: {labels: {app.kubernetes.io/name: standby}}
    spec:
      serviceAccountName: prometheus
      priorityClassName: steersman-monitoring
      securityContext:
        {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, fsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
      containers:
        - name: prometheus
          # The data is disposable, and an emptyDir would make `drain` refuse the node.
          args: [--config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/tmp/prometheus, --storage.tsdb.retention.time=2h]
          ports: [{name: http, containerPort: 9090}]
          readinessProbe: {httpGet: {path: /-/ready, port: http}, periodSeconds: 2}
          resources: {requests: {cpu: 10m, memory: 48Mi}}
          terminationMessagePolicy: FallbackToLogsOnError
          securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
          volumeMounts: [{name: config, mountPath: /etc/prometheus}]
      volumes:
        - {name: config, secret: {secretName: standby}}
