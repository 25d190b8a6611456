apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ .Values.claim }}
  labels: {revision: "{{ .Release.Revision }}"}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 8Mi}}
