# Visitors who never rest: delete them, and the load ends.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: visitors
spec:
  replicas: 2
  selector:
    matchLabels: {app: visitors}
  template:
    metadata:
      labels: {app: visitors}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: visitor
          image: busybox:1.36
          command: [sh, -c, "while :; do timeout 20 wget -q -O - http://work/cgi-bin/count > /dev/null; done"]
