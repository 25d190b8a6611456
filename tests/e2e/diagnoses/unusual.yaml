# Applications that work as their authors intend, in the form of shorthand.py.
# `pods` is the number of pods that become ready or succeed (default 1). `then` is applied once they have.
scaled-to-zero: {pods: 0, deploy/web: {spec: {replicas: 0}}, svc/web: &web {spec: {selector: {app: web}, ports: [port: 8080]}}}
parked-behind-ingress:
  pods: 0
  sts/web: {spec: {replicas: 0}}
  svc/web: *web
  ingress/web: {spec: {rules: [{host: parked.example, http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: web, port: {number: 8080}}}}]}}]}}
parked-with-autoscaler:
  pods: 0
  deploy/web: {spec: {replicas: 0}}
  hpa/web: {spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 3}}
paused: {deploy/web: {}, then: {deploy/web: {spec: {paused: true}}}}
suspended-cron-job: {pods: 0, cronjob/backup: {spec: {suspend: true}}}
manual-cron-job: {pods: 0, cronjob/restore: {spec: {schedule: 0 0 31 2 *}}}
queued-job: {pods: 0, job/train: {spec: {suspend: true}}}
gated-pod: {pods: 0, pod/train: {pod: {schedulingGates: [name: example.com/queue]}}}
daemon-without-nodes: {pods: 0, ds/driver: {pod: {nodeSelector: {accelerator: gpu}}}}
spare-claim: {pods: 0, pvc/spare: {}}
budget-without-pods: {pods: 0, pdb/web: {spec: {maxUnavailable: 1, selector: {matchLabels: {app: web}}}}}
service-alias: {pods: 0, svc/api: {spec: {type: ExternalName, externalName: kubernetes.default.svc.cluster.local}}}
subdomain-only: {svc/peers: {spec: {clusterIP: None, selector: {app: db}}}, sts/db: {spec: {serviceName: peers}}}
placeholder-port:
  svc/peers: {spec: {clusterIP: None, selector: {app: db}, ports: [{name: unused, port: 55555}]}}
  sts/db: {serve: 5432, spec: {serviceName: peers}}
no-governing-service: {sts/worker: {spec: {serviceName: worker}}}
disabled-metrics-port:
  deploy/web: {serve: 8080}
  svc/web: {spec: {selector: {app: web}, ports: [{name: http, port: 8080}, {name: metrics, port: 9090}]}}
no-read-replicas:
  sts/web: {serve: 8080}
  svc/web: *web
  svc/web-read: {spec: {selector: {app: web, role: replica}, ports: [port: 8080]}}
outdated-container-port: {deploy/web: {serve: 8080, ports: [containerPort: 80]}, svc/web: *web}
loopback-behind-proxy: {deploy/web: {serve: '127.0.0.1:9000', ports: [containerPort: 9000], beside: {proxy: exec nc -ll -p 8080 -e nc 127.0.0.1 9000}}, svc/web: *web}
local-node-port:
  deploy/web: {serve: 8080}
  svc/web: {spec: {type: NodePort, externalTrafficPolicy: Local, selector: {app: web}, ports: [port: 8080]}}
isolated-worker: {deploy/worker: {}, netpol/deny: {spec: {podSelector: {}, policyTypes: [Ingress, Egress]}}}
client-not-running:
  deploy/web: {serve: 8080}
  svc/web: *web
  netpol/web: {spec: {podSelector: {}, ingress: [from: [podSelector: {matchLabels: {app: nightly}}]]}}
optional-references: {deploy/web: {envFrom: [secretRef: {name: extra, optional: true}], mount: {/extra: {configMap: {name: extra, optional: true}}}}}
optional-peer: {deploy/web: {sh: 'while :; do nc tracing 4317 2> /dev/null; sleep 10; done'}}
errors-in-log: {deploy/web: {sh: 'echo "ERROR connection refused: db:5432"; echo "FATAL permission denied for user guest"; exec sleep 9999'}}
restarted-once: {deploy/web: {sh: '[ -e /state/ready ] || { touch /state/ready; exit 1; }; exec sleep 9999', mount: {/state: {emptyDir: {}}}}}
retried-job: {pvc/state: {}, job/migrate: {sh: '[ -e /state/done ] || { touch /state/done; exit 1; }', mount: {/state: {persistentVolumeClaim: {claimName: state}}}}}
finished-pod: {pod/test: {sh: 'true', pod: {restartPolicy: Never}}}
long-job: {job/train: {}}
job-with-short-helper: {pods: 0, job/train: {beside: {notify: 'true'}}}
slow-start: {deploy/web: {sh: 'sleep 15; exec httpd -f -p 8080', startupProbe: {tcpSocket: {port: 8080}, periodSeconds: 3, failureThreshold: 60}}}
canary-partition:
  pods: 2
  sts/db: {spec: &partition {replicas: 2, updateStrategy: {rollingUpdate: {partition: 1}}}}
  then: {sts/db: {env: [{name: VERSION, value: '2'}], spec: *partition}}
update-on-delete:
  sts/db: {spec: {updateStrategy: {type: OnDelete}}}
  then: {sts/db: {env: [{name: VERSION, value: '2'}], spec: {updateStrategy: {type: OnDelete}}}}
staged-setting: {cm/settings: {data: {COLOR: red}}, deploy/web: {envFrom: [configMapRef: {name: settings}]}, then: {cm/settings: {data: {COLOR: blue}}}}
protected-singleton: {deploy/web: {}, pdb/web: {spec: {maxUnavailable: 0, selector: {matchLabels: {app: web}}}}}
exact-quota: {quota/team: {spec: {hard: {pods: '1'}}}, deploy/web: {spec: {strategy: {type: Recreate}}}}
intended-whitespace:
  cm/settings: {data: {PROMPT: '> ', BANNER: "Hello\n", ETAG: '"v1"', TOLERANCE: '1e+06'}}
  secret/token: {stringData: {TOKEN: "trimmed-by-the-program\n"}}
  deploy/web: {envFrom: [configMapRef: {name: settings}, secretRef: {name: token}]}
templates-in-variables: {deploy/web: {env: [{name: PATTERN, value: '${LEVEL} $(LEVEL)'}, {name: LEVEL, value: info}, {name: JAVA_OPTS, value: -Xmx1g}], resources: {limits: {memory: 64Mi}}}}
capped-batch-job: {job/compress: {sh: 'while :; do :; done', resources: {limits: {cpu: 10m}}}}
fixed-size-cache: {deploy/cache: {sh: 'dd if=/dev/zero bs=59M count=1 | sleep 9999', resources: {limits: {memory: 64Mi}}}}
