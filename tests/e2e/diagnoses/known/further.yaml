# Model-written faults that `steer why` was developed with, in the form of common.yaml.

# --- programs that do not start ---
command-in-one-string:
  cause: one string
  deploy/web: {command: ['sleep 9999']}
flags-without-a-program:
  cause: args .* replace
  deploy/web: {command: null, args: [--port=8080]}
script-in-a-config-map:
  cause: not executable.*defaultMode|defaultMode.*not executable
  cm/scripts: {data: {run.sh: "#!/bin/sh\nsleep 9999\n"}}
  deploy/web: {command: [/scripts/run.sh], mount: {/scripts: {configMap: {name: scripts}}}}
path-replaced:
  cause: PATH
  deploy/web: {env: [{name: PATH, value: '/opt/bin:$PATH'}]}
tool-not-in-image:
  code: program-not-found
  cause: psql
  deploy/web: {sh: 'psql -c select'}
named-user:
  cause: runAsNonRoot.*www-data|www-data.*runAsNonRoot
  deploy/web: {image: 'registry.lab/samples/named-user:stable', securityContext: {runAsNonRoot: true}}
hook-never-returns:
  cause: postStart
  deploy/web: {lifecycle: {postStart: {exec: {command: [sleep, '9999']}}}}
sidecar-as-init-container:
  cause: init container shipper
  deploy/web: {before: {shipper: 'tail -f /dev/null'}}

# --- files and privileges ---
key-has-another-name:
  cause: app.yaml.*app.yml
  cm/settings: &settings {data: {app.yml: 'a: 1'}}
  deploy/web: {sh: 'cat /etc/app/app.yaml && exec sleep 9999', mount: {/etc/app: {configMap: {name: settings}}}}
mounted-elsewhere:
  cause: /config
  cm/settings: *settings
  deploy/web: {sh: 'cat /etc/app/app.yml && exec sleep 9999', mount: {/config: {configMap: {name: settings}}}}
sub-path-is-no-key:
  cause: subPath app.yaml
  cm/settings: *settings
  deploy/web: {sh: 'cat /etc/app.yaml && exec sleep 9999', mount: {/etc/app.yaml: {configMap: {name: settings}, subPath: app.yaml}}}
secret-mode:
  cause: user 1000.*0400|0400.*user 1000
  secret/key: {stringData: {id: abc}}
  deploy/web: {sh: 'cat /key/id && exec sleep 9999', securityContext: {runAsUser: 1000}, mount: {/key: {secret: {secretName: key, defaultMode: 0400}}}}
read-only-root:
  cause: readOnlyRootFilesystem
  deploy/web: {sh: 'echo 1 > /tmp/pid && exec sleep 9999', securityContext: {readOnlyRootFilesystem: true}}
image-directory-of-root:
  code: container-exits
  cause: /var/log.*Permission denied
  deploy/web: {sh: 'mkdir /var/log && exec sleep 9999', securityContext: {runAsUser: 1000}}
dropped-capability:
  code: container-exits
  cause: chown.*not permitted
  deploy/web: {sh: 'touch /tmp/a; chown 33 /tmp/a && exec sleep 9999', securityContext: {capabilities: {drop: [ALL]}}}
shared-memory:
  code: container-exits
  cause: /dev/shm.*No space left
  deploy/web: {sh: 'dd if=/dev/zero of=/dev/shm/buffer bs=1M count=70 && exec sleep 9999'}
default-memory-limit:
  cause: LimitRange
  limits/team: {spec: {limits: [{type: Container, default: {memory: 16Mi}}]}}
  deploy/web: {sh: 'exec dd if=/dev/zero of=/dev/null bs=64M'}
lock-of-old-pod:
  cause: same (claim|volume)
  pvc/data: {}
  deploy/web: &planner
    sh: 'mkdir /data/LOCK 2>/dev/null || { echo "fatal: /data/plans.db is locked by another process"; exit 1; }; exec httpd -f -p 8080'
    readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 2}
    mount: {/data: {persistentVolumeClaim: {claimName: data}}}
  then: {deploy/web: {<<: *planner, env: [{name: LOG_LEVEL, value: debug}]}}

# --- variables ---
optional-source-is-misspelled:
  cause: ConfigMap setings
  cm/settings: {data: {API_URL: x}}
  deploy/web: {envFrom: [configMapRef: {name: setings, optional: true}], sh: 'echo ${API_URL:?}; exec sleep 9999'}
no-shell-expands-it:
  cause: \$PORT
  deploy/web: {env: [{name: PORT, value: '8080'}], command: [httpd, -f, -p, $PORT]}
passwords-differ:
  cause: differ
  secret/client: {stringData: {password: old-horse}}
  secret/server: {stringData: {password: new-horse}}
  svc/db: &db {spec: {selector: {app: db}, ports: [port: 5432]}}
  deploy/db:
    env: [{name: DB_PASSWORD, valueFrom: {secretKeyRef: {name: server, key: password}}}]
    sh: 'echo "/:shop:$DB_PASSWORD" > /tmp/conf; exec httpd -f -p 5432 -c /tmp/conf -h /etc'
  deploy/web:
    env: [{name: DB_PASSWORD, valueFrom: {secretKeyRef: {name: client, key: password}}}]
    sh: 'wget -qO- http://shop:$DB_PASSWORD@db:5432/hosts && exec sleep 9999'

# --- connections ---
policy-blocks-egress:
  cause: NetworkPolicy egress
  svc/db: *db
  deploy/db: {serve: 5432}
  netpol/egress: {spec: {podSelector: {matchLabels: {app: web}}, policyTypes: [Egress]}}
  deploy/web: {sh: 'sleep 2; timeout 3 wget -qO- http://db:5432/ || { echo "request timed out"; exit 1; }; exec sleep 9999'}
stale-host-alias:
  cause: hostAliases
  svc/db: *db
  deploy/db: {serve: 5432}
  deploy/web: {sh: 'wget -qO- http://db:5432/ && exec sleep 9999', pod: {hostAliases: [{ip: 127.0.0.9, hostnames: [db]}]}}
proxy-variable:
  cause: http_proxy
  svc/db: *db
  deploy/db: {serve: 5432}
  deploy/web: {sh: 'wget -qO- http://db:5432/ && exec sleep 9999', env: [{name: http_proxy, value: 'http://127.0.0.1:3128'}]}
alias-leads-nowhere:
  cause: db.databases
  svc/db: {spec: {type: ExternalName, externalName: db.databases.svc.cluster.local}}
  deploy/web: {sh: 'wget -qO- http://db:5432/ && exec sleep 9999'}
silent-wait-for-a-port:
  cause: no port 3306
  svc/db: *db
  deploy/db: {serve: 5432}
  deploy/web: {before: {wait: 'until nc -w 2 db:3306 </dev/null 2>/dev/null; do sleep 3; done'}}
two-containers-one-port:
  cause: port 8080 is in use by container
  deploy/web: {serve: 8080, beside: {metrics: 'sleep 2; exec httpd -f -p 8080'}}
peers-wait-for-each-other:
  ask: sts/db
  cause: db-1.*db-0
  svc/db: {spec: {clusterIP: None, publishNotReadyAddresses: true, selector: {app: db}}}
  sts/db:
    sh: 'until nslookup db-1.db >/dev/null 2>&1; do echo "waiting for db-1.db"; sleep 3; done; exec httpd -f -p 8080'
    readinessProbe: {tcpSocket: {port: 8080}, periodSeconds: 3}
    spec: {serviceName: db, replicas: 2}
ready-but-cannot-write:
  cause: read-?only
  deploy/web: {sh: 'while :; do touch /tmp/upload; sleep 5; done', securityContext: {readOnlyRootFilesystem: true}}

# --- probes ---
probe-program-missing:
  cause: curl
  deploy/web: {serve: 8080, readinessProbe: {exec: {command: [curl, localhost]}, periodSeconds: 5, timeoutSeconds: 5}}
probe-speaks-tls:
  cause: HTTPS
  deploy/web: {serve: 8080, readinessProbe: {httpGet: {port: 8080, scheme: HTTPS}, periodSeconds: 3, timeoutSeconds: 5}}
probe-timeout:
  cause: timeoutSeconds
  deploy/web: {readinessProbe: {exec: {command: [sleep, '3']}, periodSeconds: 8, failureThreshold: 1}}
probe-delay:
  cause: initialDelaySeconds
  deploy/web: {serve: 8080, readinessProbe: {tcpSocket: {port: 8080}, initialDelaySeconds: 3000}}
liveness-port:
  cause: port 80\b
  deploy/web: {serve: 8080, livenessProbe: {tcpSocket: {port: 80}, periodSeconds: 2}}

# --- controllers ---
job-with-sidecar:
  ask: job/export
  cause: proxy
  job/export: {sh: 'true', beside: {proxy: exec sleep 9999}}
min-ready-seconds:
  cause: minReadySeconds
  deploy/web: {}
  then: {deploy/web: {env: [{name: VERSION, value: '2'}], spec: {minReadySeconds: 3000, progressDeadlineSeconds: 4000}}}
recreate-waits:
  cause: grace period
  deploy/web: &slow {pod: {terminationGracePeriodSeconds: 200}, spec: {strategy: {type: Recreate}}}
  then: {deploy/web: {<<: *slow, env: [{name: VERSION, value: '2'}]}}
no-quota-for-the-surge:
  cause: ResourceQuota team
  quota/team: {spec: {hard: {pods: '1'}}}
  deploy/web: {}
  then: {deploy/web: {env: [{name: VERSION, value: '2'}]}}
claim-for-one-pod:
  cause: ReadWriteOncePod
  pvc/data: {accessModes: [ReadWriteOncePod]}
  deploy/web: {mount: {/data: {persistentVolumeClaim: {claimName: data}}}, spec: {replicas: 2}}
