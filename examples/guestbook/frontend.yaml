# What people talk to: three pods behind one address.
apiVersion: v1
kind: ConfigMap
metadata:
  name: frontend
  labels: {app: guestbook, tier: frontend}
data:
  GREETING: Welcome to the guestbook
---
# The program is in a ConfigMap, so that the example needs no image of its own.
apiVersion: v1
kind: ConfigMap
metadata:
  name: frontend-program
  labels: {app: guestbook, tier: frontend}
data:
  start: |
    #!/bin/sh
    export VERSION=${VERSION:-v1}
    echo "guestbook frontend $VERSION on $(hostname), port 8080"
    trap 'kill $!; echo "guestbook frontend stops"; exit 0' TERM INT
    httpd -f -vv -p 8080 -h /srv/www &
    wait $!
  page: |
    #!/bin/sh
    # Prints the pod's name and the store's entries. ?entry=TEXT signs the book.
    store=http://store:6380/cgi-bin/entries
    entry=$(httpd -d "$(printf '%s' "$QUERY_STRING" | sed -n 's/^entry=//p' | tr '+' ' ')")
    printf 'Content-Type: text/plain\r\n\r\n'
    echo "$GREETING, says $(hostname) ($VERSION)"
    if entries=$(timeout 3 wget -q -O - ${entry:+--post-data "$entry"} "$store"); then
      printf '%s\n' "$entries" | sed '/^$/d; s/^/  * /'
    else
      echo "the store does not answer at $store"
    fi
  healthz: |
    ok
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: frontend
  labels: {app: guestbook, tier: frontend}
spec:
  replicas: 3
  selector:
    matchLabels: {app: guestbook, tier: frontend}
  template:
    metadata:
      labels: {app: guestbook, tier: frontend}
    spec:
      terminationGracePeriodSeconds: 5
      containers:
        - name: frontend
          image: busybox:1.36
          command: [/srv/start]
          ports:
            - {name: http, containerPort: 8080}
          envFrom:
            - configMapRef: {name: frontend}
          resources:
            requests: {cpu: 20m, memory: 16Mi}
            limits: {memory: 64Mi}
          lifecycle:
            preStop: {sleep: {seconds: 3}}  # answer on until every node has taken this pod out of the Service
          readinessProbe:
            tcpSocket: {port: http}
            periodSeconds: 2
          volumeMounts:
            - {name: program, mountPath: /srv}
      volumes:
        - name: program
          configMap:
            name: frontend-program
            defaultMode: 0555 # executable
            items:
              - {key: start, path: start}
              - {key: page, path: www/cgi-bin/index.cgi}
              - {key: healthz, path: www/healthz}
---
apiVersion: v1
kind: Service
metadata:
  name: frontend
  labels: {app: guestbook, tier: frontend}
spec:
  selector: {app: guestbook, tier: frontend}
  ports:
    - {name: http, port: 80, targetPort: http}
