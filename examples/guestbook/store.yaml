# Where the guestbook's entries are kept: one pod, found by the name "store".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: store
  labels: {app: guestbook, tier: store}
spec:
  replicas: 1
  strategy: {type: Recreate}
  selector:
    matchLabels: {app: guestbook, tier: store}
  template:
    metadata:
      labels: {app: guestbook, tier: store}
    spec:
      # With the strategy Recreate, the pod would otherwise wait for five minutes for a lost node to return.
      tolerations:
        - {key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}
      containers:
        - name: store
          image: registry.lab/guestbook/store:v1
          ports:
            - {name: http, containerPort: 6380}
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 64Mi}
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: data, mountPath: /data}
      volumes:
        - name: data
          emptyDir: {}
---
apiVersion: v1
kind: Service
metadata:
  name: store
  labels: {app: guestbook, tier: store}
spec:
  selector: {app: guestbook, tier: store}
  ports:
    - {name: http, port: 6380, targetPort: http}
