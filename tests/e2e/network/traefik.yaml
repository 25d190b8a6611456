# Traefik with a login on its entry point, in the order in which Helm installs the kinds. The user is owner:secret.
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: login}
data:
  login.yaml: |
    http:
      middlewares:
        login:
          basicAuth:
            users: ["owner:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ="]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: traefik}
rules:
  - {apiGroups: [""], resources: [services, secrets, nodes], verbs: [get, list, watch]}
  - {apiGroups: [discovery.k8s.io], resources: [endpointslices], verbs: [list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses, ingressclasses], verbs: [get, list, watch]}
  - {apiGroups: [networking.k8s.io], resources: [ingresses/status], verbs: [update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: traefik}
subjects: [{kind: ServiceAccount, name: traefik, namespace: default}]
---
apiVersion: v1
kind: Service
metadata: {name: traefik, labels: {app.kubernetes.io/name: traefik}}
spec:
  type: LoadBalancer
  selector: {app.kubernetes.io/name: traefik}
  ports: [{name: web, port: 80, targetPort: 8000}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, labels: {app.kubernetes.io/name: traefik}}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      serviceAccountName: traefik
      terminationGracePeriodSeconds: 1
      volumes: [{name: login, configMap: {name: login}}]
      containers:
        - name: traefik
          image: traefik:v3
          volumeMounts: [{name: login, mountPath: /login}]
          args:
            - --global.checkNewVersion=false
            - --global.sendAnonymousUsage=false
            - --entryPoints.web.address=:8000
            - --entryPoints.web.http.middlewares=login@file
            - --providers.file.filename=/login/login.yaml
            - --providers.kubernetesingress.ingressendpoint.publishedservice=default/traefik
