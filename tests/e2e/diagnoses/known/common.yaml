# The thirty faults that come up most often in public questions. The choice and the causes are model-labelled, from
# troubleshooting guides that rank causes (knowledgelib.io/software/debugging/kubernetes-crashloopbackoff/2026,
# ametric.sh/es/paths/kubernetes/appendix-b-troubleshooting, kubernetes.io/docs/tasks/debug/debug-application/debug-service)
# and from the reports that are named below. `Fault` in faults.py describes the fields.

# --- crashes ---
application-error:
  cause: relation .users. does not exist
  deploy/web: {sh: 'echo "starting"; echo "FATAL: relation \"users\" does not exist" >&2; exit 1'}
missing-variable:
  code: container-exits
  cause: DATABASE_URL
  deploy/web: {sh: 'echo "connecting to ${DATABASE_URL:?is not set}"; exec sleep 9999'}
nothing-keeps-running:
  cause: code 0
  deploy/web: {sh: 'httpd -p 8080'}
out-of-memory:
  cause: OOM.*16Mi
  deploy/web: {sh: 'exec dd if=/dev/zero of=/dev/null bs=64M', resources: {limits: {memory: 16Mi}}}
database-on-localhost:
  cause: (localhost|127.0.0.1).*own pod
  svc/db: &db {spec: {selector: {app: db}, ports: [port: 5432]}}
  deploy/db: {serve: 5432}
  deploy/web: {env: [{name: DB_URL, value: 'http://127.0.0.1:5432/'}], sh: 'wget -qO- $DB_URL && exec sleep 9999'}
unknown-host:
  cause: Service postgres does not exist
  svc/db: *db
  deploy/web: {env: [{name: DB_HOST, value: postgres}], sh: 'wget -qO- http://$DB_HOST:5432/ && exec sleep 9999'}

# --- probes ---
liveness-kills-slow-start:
  cause: liveness probe kills.*before
  deploy/web:
    sh: 'echo loading; sleep 90; exec httpd -f -p 8080'
    ports: [containerPort: 8080]
    livenessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}
readiness-path:
  cause: /healthz.*404
  deploy/web: {serve: 8080, readinessProbe: {httpGet: {path: /healthz, port: 8080}, periodSeconds: 3, timeoutSeconds: 5}}
readiness-port:
  is_repaired: true
  cause: port 80 .*8080
  deploy/web: {serve: 8080, readinessProbe: {httpGet: {port: 80}, periodSeconds: 3}}

# --- the image ---
image-not-found:
  cause: no image.*guestbook/frontend:v9
  deploy/web: {image: 'registry.lab/guestbook/frontend:v9'}
command-not-found:
  cause: no .*bash
  deploy/web: {command: [/bin/bash, -c, sleep 9999]}
other-architecture:
  cause: architecture
  deploy/web: {image: &broken 'registry.lab/samples/broken:stable', command: [/app/other-architecture]}
windows-line-endings:
  cause: line endings
  deploy/web: {image: *broken, command: [/app/windows.sh]}
not-executable:
  cause: not executable
  deploy/web: {image: *broken, command: [/app/plain.sh]}
image-runs-as-root:
  cause: runAsNonRoot.*root|root.*runAsNonRoot
  deploy/web: {securityContext: {runAsNonRoot: true}}

# --- what Kubernetes adds to a pod ---
service-link-variable: # github.com/bitnami/bitnami-docker-redis/issues/175
  cause: Service redis.*REDIS_PORT|REDIS_PORT.*Service redis
  svc/redis: {spec: {selector: {app: web}, ports: [port: 6379]}}
  deploy/web: {sh: 'case $REDIS_PORT in *[!0-9]*) echo "invalid port: $REDIS_PORT"; exit 1;; esac; exec httpd -f -p 6379'}
mount-hides-files:
  cause: hides
  cm/settings: {data: {site.conf: 'root /srv'}}
  deploy/web: {image: *broken, sh: 'cat /app/defaults.conf && exec sleep 9999', mount: {/app: {configMap: {name: settings}}}}
config-map-is-read-only: # github.com/kubernetes/kubernetes/issues/64825
  cause: ConfigMap.*read-only
  cm/settings: {data: {config.json: '{}'}}
  deploy/web: {sh: 'mkdir /root/.cache && exec sleep 9999', mount: {/root: {configMap: {name: settings}}}}

# --- configuration and volumes ---
missing-secret:
  cause: Secret db-login does not exist
  deploy/web: {envFrom: [secretRef: {name: db-login}]}
missing-key:
  cause: has no key password
  secret/db: {stringData: {username: shop}}
  deploy/web: {env: [{name: PASSWORD, valueFrom: {secretKeyRef: {name: db, key: password}}}]}
volume-permission: # github.com/kubernetes/kubernetes/issues/2630
  cause: user 1001.*volume
  pvc/data: {}
  deploy/web:
    before: {prepare: 'chmod 755 /data'}
    sh: 'mkdir /data/db && exec sleep 9999'
    securityContext: {runAsUser: 1001}
    mount: {/data: {persistentVolumeClaim: {claimName: data}}}
    shared: true
unbound-claim:
  cause: StorageClass premium, which does not exist
  pvc/data: {storageClassName: premium}
  deploy/web: {mount: {/data: {persistentVolumeClaim: {claimName: data}}}}

# --- scheduling and admission ---
insufficient-cpu:
  cause: requests 500 cpu
  deploy/web: {resources: {requests: {cpu: '500'}}}
node-selector:
  cause: no node has the label disktype=ssd
  deploy/web: {pod: {nodeSelector: {disktype: ssd}}}
quota-exceeded:
  cause: ResourceQuota team
  quota/team: {spec: {hard: {requests.memory: 8Mi}}}
  deploy/web: {resources: {requests: {memory: 16Mi}}}

# --- Services and other objects ---
service-selector:
  is_repaired: true
  ask: svc/web
  cause: selector app=website
  deploy/web: {serve: 8080}
  svc/web: {spec: {selector: {app: website}, ports: [port: 8080]}}
target-port:
  is_repaired: true
  ask: svc/web
  cause: port 80 .*8080
  deploy/web: {serve: 8080}
  svc/web: {spec: {selector: {app: web}, ports: [port: 80]}}
listens-on-localhost:
  ask: svc/web
  cause: only on localhost
  deploy/web: {serve: '127.0.0.1:8080'}
  svc/web: {spec: {selector: {app: web}, ports: [port: 8080]}}
autoscaler-without-requests:
  ask: hpa/web
  cause: no cpu request
  deploy/web: {}
  hpa/web: {spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 3}}
stuck-terminating:
  ask: cm/settings
  cause: finalizer example.com/cleanup
  cm/settings: {metadata: {finalizers: [example.com/cleanup]}}
  delete: cm/settings
