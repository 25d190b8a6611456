# The pods whose records a sample has. Each reaches a state and stays in it.
apiVersion: v1
kind: ConfigMap
metadata: {name: settings, namespace: shop}
data: {colour: blue}
---
apiVersion: v1
kind: Secret
metadata: {name: password, namespace: shop}
stringData: {password: only-a-test}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      nodeName: node-1
      securityContext: {runAsUser: 1000, runAsGroup: 1000, fsGroup: 2000}
      initContainers:
        - name: prepare
          image: registry.lab/library/busybox:1.36
          command: [sh, -c, "echo ready >/work/state"]
          volumeMounts: [{name: work, mountPath: /work}]
        - {name: sidecar, image: "registry.lab/library/busybox:1.36", command: [sleep, "100000"], restartPolicy: Always}
      containers:
        - name: main
          image: registry.lab/library/busybox:1.36
          command: [httpd, -f, -p, "8080", -h, /work]
          ports: [{name: http, containerPort: 8080, hostPort: 8080}]
          env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: password, key: password}}}]
          readinessProbe: {httpGet: {path: /state, port: http}, periodSeconds: 2, timeoutSeconds: 30}
          resources: {limits: {cpu: 200m, memory: 64Mi}}
          volumeMounts:
            - {name: work, mountPath: /work}
            - {name: settings, mountPath: /etc/colour, subPath: colour}
            - {name: password, mountPath: /etc/password}
      volumes:
        - {name: work, emptyDir: {}}
        - {name: settings, configMap: {name: settings}}
        - {name: password, secret: {secretName: password}}
---
apiVersion: v1
kind: Pod
metadata: {name: restarted, namespace: shop}
spec:
  nodeName: node-1
  containers:
    - name: main
      image: registry.lab/library/busybox:1.36
      command: [sh, -c, "mkdir /work/ran && exit 3; exec sleep 100000"]
      volumeMounts: [{name: work, mountPath: /work}]
  volumes: [{name: work, emptyDir: {}}]
---
apiVersion: v1
kind: Pod
metadata: {name: host-network, namespace: shop}
spec:
  nodeName: node-1
  hostNetwork: true
  containers: [{name: main, image: "registry.lab/library/busybox:1.36", command: [sleep, "100000"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: waiting, namespace: shop}
spec:
  nodeName: node-1
  containers:
    - name: main
      image: registry.lab/library/busybox:1.36
      env: [{name: SIZE, valueFrom: {configMapKeyRef: {name: absent, key: size}}}]
---
apiVersion: v1
kind: Pod
metadata: {name: succeeded, namespace: shop}
spec:
  nodeName: node-1
  restartPolicy: Never
  containers: [{name: main, image: "registry.lab/library/busybox:1.36", command: ["true"]}]
---
apiVersion: v1
kind: Pod
metadata: {name: failed, namespace: shop}
spec:
  nodeName: node-1
  restartPolicy: Never
  containers: [{name: main, image: "registry.lab/library/busybox:1.36", command: ["false"]}]
