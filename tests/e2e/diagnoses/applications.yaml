# Healthy applications in the shapes of common charts. Workloads are listed from front to back.
# `@ns` stands for the namespace. The image holds the files in programs/.
site: # as `helm create` writes it
- apiVersion: networking.k8s.io/v1
  kind: Ingress
  metadata: {name: site}
  spec:
    rules:
    - host: '@ns.example'
      http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: site, port: {number: 80}}}}]}
- apiVersion: v1
  kind: Service
  metadata: {name: site}
  spec: {selector: {app: site}, ports: [{port: 80, targetPort: http}]}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: site}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: site-config}, data: {site.conf: "root /content\n"}}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: site-pages}, data: {home: Welcome}}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: site}
  spec:
    selector: {matchLabels: {app: site}}
    template:
      metadata: {labels: {app: site}}
      spec:
        serviceAccountName: site
        containers:
        - name: server
          image: &image registry.lab/samples/programs:stable
          command: [/usr/bin/site]
          args: [--port=8080, --config=/etc/site/site.conf]
          ports: [{name: http, containerPort: 8080}]
          securityContext: {runAsUser: 101, readOnlyRootFilesystem: true}
          resources: &resources {requests: {cpu: 1m, memory: 4Mi}, limits: {memory: 64Mi}}
          readinessProbe: {httpGet: {path: /index.html, port: 8080}, periodSeconds: 5, timeoutSeconds: 5}
          livenessProbe: {httpGet: {path: /index.html, port: 8080}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts:
          - {name: config, mountPath: /etc/site/site.conf, subPath: site.conf}
          - {name: pages, mountPath: /content}
          - {name: cache, mountPath: /var/cache/site}
        volumes:
        - {name: config, configMap: {name: site-config}}
        - {name: pages, configMap: {name: site-pages, items: [{key: home, path: index.html}]}}
        - {name: cache, emptyDir: {}}

shop: # an application with a database as its subchart
- apiVersion: v1
  kind: Service
  metadata: {name: shop}
  spec: {selector: {app: shop}, ports: [{port: 80, targetPort: 3000}]}
- apiVersion: v1
  kind: Service
  metadata: {name: postgres}
  spec: {selector: {app: postgres, role: primary}, ports: [{port: 5432, targetPort: 5432}]}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: shop-env}, data: {DB_HOST: postgres, DB_PORT: '5432'}}
- {apiVersion: v1, kind: Secret, metadata: {name: shop-login}, stringData: {db-password: correct-horse}}
- {apiVersion: v1, kind: Secret, metadata: {name: postgres-users}, stringData: {password: correct-horse}}
- apiVersion: networking.k8s.io/v1
  kind: NetworkPolicy
  metadata: {name: postgres}
  spec:
    podSelector: {matchLabels: {app: postgres}}
    ingress: [{from: [podSelector: {matchLabels: {role: client}}], ports: [port: 5432]}]
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: shop}
  spec:
    selector: {matchLabels: {app: shop}}
    template:
      metadata: {labels: {app: shop, role: client}}
      spec:
        initContainers:
        - {name: wait, image: *image, command: [/usr/bin/shop, wait], envFrom: [configMapRef: {name: shop-env}]}
        containers:
        - name: app
          image: *image
          command: [/usr/bin/shop]
          envFrom: [configMapRef: {name: shop-env}]
          env:
          - {name: DB_PASSWORD, valueFrom: {secretKeyRef: {name: shop-login, key: db-password}}}
          - {name: LOG_LEVEL, value: verbose}
          - {name: BIND_ADDRESS, value: 0.0.0.0}
          - {name: HTTP_PORT, value: '3000'}
          resources: *resources
          readinessProbe: {httpGet: {path: /healthz, port: 3000}, periodSeconds: 5, timeoutSeconds: 5}
- apiVersion: apps/v1
  kind: StatefulSet
  metadata: {name: postgres}
  spec:
    serviceName: postgres
    selector: {matchLabels: {app: postgres}}
    template:
      metadata: {labels: {app: postgres, role: primary}}
      spec:
        securityContext: {fsGroup: 1001}
        containers:
        - name: server
          image: *image
          command: [/usr/bin/database]
          securityContext: {runAsUser: 1001, runAsGroup: 1001}
          resources: *resources
          startupProbe: {tcpSocket: {port: 5432}, periodSeconds: 2, failureThreshold: 30}
          volumeMounts: [{name: data, mountPath: /var/lib/database}, {name: users, mountPath: /etc/database}]
        volumes: [{name: users, secret: {secretName: postgres-users, defaultMode: 0440}}]
    volumeClaimTemplates:
    - metadata: {name: data}
      spec: &claim {accessModes: [ReadWriteOnce], resources: {requests: {storage: 16Mi}}}

exporter: # a monitoring agent
- apiVersion: v1
  kind: Service
  metadata: {name: exporter}
  spec: {selector: {app: exporter}, ports: [{port: 80, targetPort: 9100}]}
- {apiVersion: v1, kind: ServiceAccount, metadata: {name: exporter}}
- apiVersion: rbac.authorization.k8s.io/v1
  kind: Role
  metadata: {name: exporter}
  rules: [{apiGroups: [''], resources: [pods], verbs: [get, list]}]
- apiVersion: rbac.authorization.k8s.io/v1
  kind: RoleBinding
  metadata: {name: exporter}
  roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: exporter}
  subjects: [{kind: ServiceAccount, name: exporter, namespace: '@ns'}]
- apiVersion: apps/v1
  kind: DaemonSet
  metadata: {name: exporter}
  spec:
    selector: {matchLabels: {app: exporter}}
    template:
      metadata: {labels: {app: exporter}}
      spec:
        serviceAccountName: exporter
        containers:
        - name: agent
          image: *image
          command: [/usr/bin/exporter]
          env:
          - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
          resources: *resources
          readinessProbe: {tcpSocket: {port: 9100}, periodSeconds: 5, timeoutSeconds: 5}
          volumeMounts: [{name: proc, mountPath: /host/proc, readOnly: true}]
        volumes: [{name: proc, hostPath: {path: /proc, type: Directory}}]

report: # a scheduled job
- {apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: archive}, spec: *claim}
- {apiVersion: v1, kind: ConfigMap, metadata: {name: report-layout}, data: {layout.txt: Sales}}
- apiVersion: batch/v1
  kind: CronJob
  metadata: {name: report}
  spec:
    schedule: '* * * * *'
    jobTemplate:
      spec:
        backoffLimit: 0
        template:
          spec:
            restartPolicy: Never
            containers:
            - name: writer
              image: *image
              command: [/usr/bin/report]
              workingDir: /templates
              env: [{name: OUTPUT_DIR, value: /results}]
              resources: *resources
              volumeMounts: [{name: data, mountPath: /results}, {name: layout, mountPath: /templates}]
            volumes:
            - {name: data, persistentVolumeClaim: {claimName: archive}}
            - {name: layout, configMap: {name: report-layout}}
guestbook: # with the programs in the lab's sample images
- apiVersion: v1
  kind: ConfigMap
  metadata: {name: frontend, labels: &frontend {app: guestbook, tier: frontend}}
  data: {GREETING: Welcome to the guestbook}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: frontend, labels: *frontend}
  spec:
    selector: {matchLabels: *frontend}
    template:
      metadata: {labels: *frontend}
      spec:
        containers:
        - name: frontend
          image: registry.lab/guestbook/frontend:v1
          ports: [{name: http, containerPort: 8080}]
          envFrom: [{configMapRef: {name: frontend}}]
          resources: &guestbook-resources {requests: {cpu: 20m, memory: 16Mi}, limits: {memory: 64Mi}}
          readinessProbe: &guestbook-probe {tcpSocket: {port: http}, periodSeconds: 2}
- apiVersion: v1
  kind: Service
  metadata: {name: frontend, labels: *frontend}
  spec: {selector: *frontend, ports: [{name: http, port: 80, targetPort: http}]}
- apiVersion: apps/v1
  kind: Deployment
  metadata: {name: store, labels: &guestbook-store {app: guestbook, tier: store}}
  spec:
    strategy: {type: Recreate}
    selector: {matchLabels: *guestbook-store}
    template:
      metadata: {labels: *guestbook-store}
      spec:
        tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, effect: NoExecute, tolerationSeconds: 5}]
        containers:
        - name: store
          image: registry.lab/guestbook/store:v1
          ports: [{name: http, containerPort: 6380}]
          resources: *guestbook-resources
          readinessProbe: *guestbook-probe
          volumeMounts: [{name: data, mountPath: /data}]
        volumes: [{name: data, emptyDir: {}}]
- apiVersion: v1
  kind: Service
  metadata: {name: store, labels: *guestbook-store}
  spec: {selector: *guestbook-store, ports: [{name: http, port: 6380, targetPort: http}]}
