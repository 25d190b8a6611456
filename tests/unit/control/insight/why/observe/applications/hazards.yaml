# One case for each rule in control/steersman_control/insight/why/observe/applications/hazards.py. test_hazards.py describes the format.
memory-near-limit:
  given: {container: {resources: {limits: {memory: 100Mi}}}, load: {memory_bytes: 95, memory_limit: 100}}
  cause: uses 95% of its memory limit of 100Mi
  unless: {load: {memory_bytes: 80}}
cpu-throttled:
  given: {container: {resources: {limits: {cpu: 200m}}}, load: {periods: 600, throttled_periods: 300}}
  cause: throttled in 50% of its recent CPU periods
  unless: {load: {periods: 20, throttled_periods: 20}}
data-outside-claim:
  given: {misplaced: [{container: c, paths: [/srv/db], claim: db, claim_path: /var/data}]}
  cause: /srv/db
  unless: {misplaced: []}
memory-stall:
  given: {load: {stalls: {memory: {last_10s: 40, last_60s: 30}}}}
  cause: 40% of the last 10 seconds waiting for memory
  unless: {load: {stalls: {memory: {last_10s: 1}}}}
disk-stall:
  given: {load: {stalls: {io: {last_10s: 40, last_60s: 30}}}}
  cause: waiting for disk I/O
  unless: {load: {stalls: {io: {last_60s: 8}}}}
cpu-stall:
  given: {load: {stalls: {cpu: {last_10s: 60, last_60s: 60}}}}
  cause: waiting for a free CPU on node node-1
  unless: {container: {resources: {limits: {cpu: 10m}}}}
zombies:
  given: {load: {zombies: 300}}
  cause: 300 zombie processes
  unless: {load: {zombies: 3}}
failed-lookups:
  given: {lookups: {cache: 5}}
  cause: 'Service cache does not exist'
  unless: {lookups: {cache: 2}}
flapping-readiness:
  given: {container: {readinessProbe: {failureThreshold: 1}}, flaps: 3}
  cause: became unready 3 times
  unless: {flaps: 2}
conntrack-full:
  given: {node: {connections: 990, max_connections: 1000}}
  cause: table of node node-1 is 99% full
  unless: {node: {max_connections: 0}}
node-memory-stall:
  ask: Node
  given: {node: {stalls: {memory: {last_10s: 40, last_60s: 30}}}}
  cause: waiting for memory
  unless: {node: {stalls: null}}
value-trap:
  given: {container: {envFrom: [configMapRef: {name: web}]}, data: {HOST: "db\n"}}
  cause: key HOST in ConfigMap web ends with a newline
  change: 'data[HOST]: remove the newline'
  unless: {container: {envFrom: null, volumeMounts: [{name: files, mountPath: /files}]}}
variable-order:
  given: {container: {env: [{name: A, value: $(B)}, {name: B, value: b}]}}
  cause: B is defined later
  unless: {container: {env: [{name: A, value: $$(B)}, {name: B, value: $(A)}]}}
shell-syntax:
  given: {container: {env: [{name: A, value: a}, {name: B, value: '${A}-db'}]}}
  cause: Kubernetes expands only $(A)
  unless: {container: {env: [{name: B, value: '${A}-db'}]}}
heap-above-limit:
  given: {container: {args: [-Xmx1g], resources: {limits: {memory: 1Gi}}}}
  cause: (-Xmx1g) does not fit
  unless: {container: {args: [-Xmx1g, -Xmx700m]}}
external-name-address:
  ask: Service
  given: {service: {type: ExternalName, externalName: 192.0.2.7}}
  cause: is an IP address
  unless: {service: {externalName: 192.0.2.7.example}}
headless-port:
  ask: Service
  given: {service: {clusterIP: None, ports: [{port: 80, targetPort: 8000}]}}
  cause: nothing translates its port 80
  unless: {service: {clusterIP: 10.96.0.7}}
mixed-releases:
  ask: Service
  given: {neighbour: {app: web, release: two}}
  cause: the pods of release two
  change: 'selector.release: <none> -> one'
  unless: {neighbour: {release: null}}
local-node-port:
  ask: Service
  given: {service: {type: NodePort, externalTrafficPolicy: Local}}
  cause: none of its pods runs on node-2
  change: Local -> Cluster
  unless: {neighbour: {app: web}}
