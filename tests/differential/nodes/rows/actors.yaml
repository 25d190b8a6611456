# Pods that live, fail, are changed and are deleted. Their containers run programs/actor, which explains `args`.
# Every container must stop failing after a few runs, because a pod is recorded when it has settled.
tables:
  init:
    chance: 0.45
    rows:
      - initContainers: [{name: i1, args: [exit, exit 0]}, {name: i2, args: [exit, exit 0]}]
      - initContainers: [{name: i1, args: [exit, exit 3, exit 0]}]
      - initContainers: [{name: s1, restartPolicy: Always}, {name: stuck}]
      - initContainers:
          - {name: s1, restartPolicy: Always}
          - {name: s2, restartPolicy: Always, args: [sleep 3; note done; exit 1]}
      - initContainers:
          - {name: s1, restartPolicy: Always, args: [exit, sleep 4; exit 0]}
          - {name: i1, args: [exit, exit 0]}
      - initContainers:
          - {name: s1, restartPolicy: Always, args: [":"], lifecycle: {preStop: {exec: {command: [note, preStop]}}}}
      - initContainers:
          - name: s1
            restartPolicy: Always
            args: [exit, sleep 5; note up; touch /up]
            startupProbe: {exec: {command: [cat, /up]}, failureThreshold: 30}
      - initContainers: [{name: s1, restartPolicy: Always, readinessProbe: {exec: {command: ["false"]}}}]

  second:
    chance: 0.45
    rows:
      - containers: [{name: second}]
      - containers: [{name: second, args: [exit, exit 0]}]
      - containers: [{name: second, envFrom: [{secretRef: {name: none}}]}]
      - {containers: [{name: second, args: [":"]}], shareProcessNamespace: true}
      - containers:
          - name: second
            args: [exit, exit 42, exit 7]
            restartPolicy: Never
            restartPolicyRules: [{action: Restart, exitCodes: {operator: In, values: [42]}}]
      - containers:
          - name: second
            args: [":"]
            livenessProbe:
              exec: {command: [sh, -c, "[ `grep -c 'second start' /journal` -gt 1 ]"]}
              initialDelaySeconds: 3
              failureThreshold: 1
              terminationGracePeriodSeconds: 3

  hook:
    chance: 0.5
    rows:
      - main: {lifecycle: {postStart: {exec: {command: [sh, -c, sleep 5; note postStart]}}}}
      - main:
          lifecycle:
            postStart: {exec: {command: [sh, -c, "sleep 2; echo oops; [ `grep -c 'main start' /journal` -gt 1 ]"]}}
            preStop: {exec: {command: [note, preStop]}}
      - main: {lifecycle: {postStart: {sleep: {seconds: 4}}}}
      - main: {lifecycle: {preStop: {exec: {command: [note, preStop, $(WHO)]}}}}
      - main: {lifecycle: {preStop: {exec: {command: [sh, -c, note preStop; sleep 60]}}}}
      - main: {lifecycle: {preStop: {exec: {command: [absent]}}}}
      - main: {lifecycle: {preStop: {sleep: {seconds: 1}}}}
      - main: {lifecycle: {preStop: {httpGet: {port: web, path: "500"}}}}
      - main: {lifecycle: {preStop: {httpGet: {port: 8080, scheme: HTTP, httpHeaders: [{name: X, value: "1"}]}}}}
      - main: {lifecycle: {preStop: {tcpSocket: {port: web}}}}

  stop:
    chance: 0.45
    rows:
      - terminationGracePeriodSeconds: 0
      - terminationGracePeriodSeconds: 1
      - main: {image: "$REGISTRY/test:quit"}
      - main: {image: "$REGISTRY/test:realtime"}
      - {os: {name: linux}, main: {lifecycle: {stopSignal: SIGUSR1}}}

  status:
    chance: 0.5
    rows:
      - main: {terminationMessagePolicy: FallbackToLogsOnError}
      - main: {terminationMessagePath: /tmp/bye}
      - readinessGates: [{conditionType: example.test/open}]
      - activeDeadlineSeconds: 3600
      - main: {resizePolicy: [{resourceName: memory, restartPolicy: NotRequired}]}

on_signal:
  - exit 0
  - exit 143
  - sleep 4; note done; exit 0
  - ":"

# How a run of the main container ends.
endings:
  - exit 0
  - exit 255
  - echo bye | tee /tmp/bye >/dev/termination-log; exit 0
  - seq 3000 >/dev/termination-log; exit 1
  - seq 200; printf 'no newline'; exit 2
  # No line ends in \r\n, which we keep on purpose. Accepting that difference would hide all others in this log.
  - printf 'a\nb\rc\n\n\377\n'; seq 9000 | tr -d '\n'; echo; exit 1
  - exec dd if=/dev/zero of=/dev/null bs=200M count=1 # exceeds the memory limit

# A main container that does not end gets one of these. $PORT is its host port.
probes:
  - exec: {command: [test, $(WHO), "=", main]}
  - exec: {command: [sh, -c, "echo not yet; [ `grep -c 'main start' /journal` -gt 1 ]"]}
  - exec: {command: [absent]}
  - exec: {command: [sleep, "9"]}
  - exec: {command: [sh, -c, "sleep 9 & exit 0"]}
  - {tcpSocket: {port: web}, successThreshold: 1}
  - tcpSocket: {port: unnamed}
  - tcpSocket: {host: $NODE, port: $PORT}
  - httpGet: {host: $NODE, port: $PORT}
  - httpGet:
      port: web
      path: "ok?a=b&c#d"
      httpHeaders: [{name: Host, value: x.test}, {name: Accept, value: ""}, {name: X, value: "1"}, {name: X, value: "2"}]
  - httpGet: {port: web, path: /my app/ü}
  - httpGet: {port: 9091, scheme: HTTPS} # nothing listens there
  - httpGet: {port: 8080, path: /204}
  - httpGet: {port: 8080, path: /304}
  - httpGet: {port: 8080, path: /503}
  - httpGet: {port: 8080, path: /moved}
  - httpGet: {port: 8080, path: /slow}
  - httpGet: {port: 8080, path: /hints}
  - httpGet: {port: 8080, path: /stalls}
  - grpc: {port: 9090}
  - grpc: {port: 9090, service: serving}
  - grpc: {port: 9090, service: not-serving}
  - grpc: {port: 9090, service: unknown}
  - grpc: {port: 9091}

# Strategic merge patches of a pod that has settled.
changes:
  - spec: {containers: [{name: main, image: "$REGISTRY/test:entry"}]}
  - spec: {activeDeadlineSeconds: 1}
  - subresource: /resize
    spec: {containers: [{name: main, resources: {limits: {memory: 80Mi}}}]}
  - subresource: /resize
    spec: {containers: [{name: main, resources: {requests: {cpu: "900"}}}]}
  - subresource: /ephemeralcontainers
    spec:
      ephemeralContainers:
        - name: debug
          image: $REGISTRY/test:plain
          targetContainerName: main
          command: [sh, -c, "ps -o args | grep -q '[a]ctor' && echo sees an actor"]

deletions:
  - {}
  - {}
  - {}
  - {gracePeriodSeconds: 1}
  - {gracePeriodSeconds: 15}
