apiVersion: v1
kind: List
items:
- apiVersion: v1
  kind: Pod
  metadata: {name: bare}
  spec: &writer
    restartPolicy: Never
    terminationGracePeriodSeconds: 1
    containers: [{name: writer, image: "TOOLS", volumeMounts: [{name: data, mountPath: /data}]}]
    volumes: [{name: data, persistentVolumeClaim: {claimName: files}}]
- {apiVersion: batch/v1, kind: Job, metadata: {name: import}, spec: {template: {spec: *writer}}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report}
  spec: {schedule: "0 0 29 2 *", jobTemplate: {spec: {template: {spec: *writer}}}}
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: agent}
  spec:
    selector: {matchLabels: {app: agent}}
    template:
      metadata: {labels: {app: agent}}
      spec: {terminationGracePeriodSeconds: 1, containers: [{name: agent, image: "TOOLS"}]}
- apiVersion: autoscaling/v2
  kind: HorizontalPodAutoscaler
  metadata: {name: files}
  spec: {minReplicas: 2, maxReplicas: 3, scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: files}}
