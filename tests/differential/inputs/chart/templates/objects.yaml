apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ .Release.Name }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    type: {{ .Values.strategy }}
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
      annotations:
        checksum/config: {{ toJson .Values.settings | sha256sum }}
    spec:
      nodeSelector: {}
      tolerations: []
      securityContext: {}
      containers:
        - name: web
          image: {{ .Values.image }}
          resources: {}
          env:
            {{- range $name, $value := .Values.settings }}
            - {name: {{ upper $name }}, value: {{ quote $value }}}
            {{- end }}
          ports:
            - {name: http, containerPort: 8080}
            {{- if .Values.metrics }}
            - {name: metrics, containerPort: 9090}
            {{- end }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ .Release.Name }}
  annotations:
spec:
  type: {{ .Values.serviceType }}
  selector: {app: web}
  ports:
    - {name: http, port: {{ .Values.port }}, targetPort: http}
    {{- if .Values.metrics }}
    - {name: metrics, port: 9090}
    {{- end }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ .Release.Name }}
data: {{ toJson .Values.settings }}
---
apiVersion: v1
kind: Secret
metadata:
  name: {{ .Release.Name }}
stringData: {{ toJson .Values.credentials }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ .Release.Name }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view}
subjects: {{ .Values.users | default list | toJson }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ .Release.Name }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{ .Values.tier }}: "true"
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}
spec:
  suspend: true
  template:
    metadata: {}
    spec:
      restartPolicy: Never
      containers: [{name: migrate, image: "migrate:1"}]
