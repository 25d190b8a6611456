# Where the guestbook's entries are kept: one pod, found by the name "store".
apiVersion: v1
kind: ConfigMap
metadata:
  name: store-program
  labels: {app: guestbook, tier: store}
data:
  start: |
    #!/bin/sh
    echo "guestbook store on $(hostname), entries in /data"
    touch /data/entries
    trap 'kill $!; echo "guestbook store stops"; exit 0' TERM INT
    httpd -f -vv -p 6380 -h /srv/www &
    wait $!
  entries: |
    #!/bin/sh
    # Prints the entries, one on each line. A POST adds one first.
    if [ "$REQUEST_METHOD" = POST ]; then
      entry=$(head -c "${CONTENT_LENGTH:-0}" | tr -d '\r' | tr '\n' ' ' | head -c 200)
      [ -z "$entry" ] || printf '%s\n' "$entry" >> /data/entries
    fi
    printf 'Content-Type: text/plain\r\n\r\n'
    cat /data/entries
---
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
          image: busybox:1.36
          command: [/srv/start]
          ports:
            - {name: http, containerPort: 6380}
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 64Mi}
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: program, mountPath: /srv}
            - {name: data, mountPath: /data}
      volumes:
        - name: program
          configMap:
            name: store-program
            defaultMode: 0555 # executable
            items:
              - {key: start, path: start}
              - {key: entries, path: www/cgi-bin/entries}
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
