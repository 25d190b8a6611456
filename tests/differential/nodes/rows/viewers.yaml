# Pods that print what they see, and exit. A pod gets one row of a table with the table's chance.
# `main` is merged into the main container, and everything else into the pod's spec.
command:
  chance: 0.6
  rows:
    - main: {command: [report, $(A), $$(A), $(NONE), "$(", "", $(IMG), $(HOSTNAME)]}
    - main: {args: [report, a b, $(B)$(A), $(WEB_SERVICE_PORT), $$$(A), $$]}
    - main: {command: [/bin/report], args: [x], workingDir: /new/dir}
    - main: {command: [./report], workingDir: /bin}
    - main: {command: [report], workingDir: /root}
    - main: {command: [report], tty: true, stdin: true}
    - main: {command: [report], stdin: true}
    - main: {command: [report], stdin: true, stdinOnce: true}

env:
  chance: 0.6
  rows:
    - main:
        env: [{name: A, value: one}, {name: B, value: $(A)-$(C)}, {name: C, value: $$(A)}, {name: A, value: $(A)2}]
    - main:
        env:
          - {name: PATH, value: "$(PATH):/bin"}
          - {name: HOME, value: ""}
          - {name: IMG}
          - {name: WEB_PORT, value: $(WEB_SERVICE_PORT)}
    - main:
        envFrom:
          - configMapRef: {name: cm}
          - secretRef: {name: sec}
          - {prefix: p-, configMapRef: {name: cm}}
          - secretRef: {name: none, optional: true}
          - configMapRef: {name: none, optional: true}
    - main:
        env:
          - {name: A, valueFrom: {secretKeyRef: {name: sec, key: key}}}
          - {name: B, valueFrom: {configMapKeyRef: {name: cm, key: bin, optional: true}}}
          - {name: C, valueFrom: {secretKeyRef: {name: sec, key: none, optional: true}}}
    - main:
        env:
          - {name: A, valueFrom: {fieldRef: {apiVersion: v1, fieldPath: status.podIPs}}}
          - {name: B, valueFrom: {fieldRef: {fieldPath: "metadata.annotations['note']"}}}
    - main:
        env:
          - {name: A, valueFrom: {resourceFieldRef: {resource: limits.cpu}}}
          - {name: B, valueFrom: {resourceFieldRef: {containerName: main, resource: requests.memory, divisor: 1M}}}
    - volumes: [{name: vars, emptyDir: {}}]
      initContainers:
        - name: writer
          image: $REGISTRY/test:plain
          command: [sh, -c, "echo \"A='from file'\" >/vars/env"]
          volumeMounts: [{name: vars, mountPath: /vars}]
      main:
        env:
          - {name: A, valueFrom: {fileKeyRef: {volumeName: vars, path: env, key: A}}}
          - {name: B, valueFrom: {fileKeyRef: {volumeName: vars, path: env, key: NONE, optional: true}}}
    - {enableServiceLinks: false, automountServiceAccountToken: false}

user:
  chance: 0.6
  rows:
    - securityContext: {runAsUser: 1000}
    - securityContext: {runAsUser: 7, runAsGroup: 8, supplementalGroups: [9, 8]}
    - securityContext: {runAsUser: 1000, supplementalGroups: [9], supplementalGroupsPolicy: Strict}
    - securityContext: {runAsUser: 1000, runAsNonRoot: true, fsGroup: 3000}
    - securityContext: {fsGroup: 3000, fsGroupChangePolicy: OnRootMismatch}
    - securityContext: {runAsNonRoot: true}
    - main: {securityContext: {runAsGroup: 50}}
    - main: {securityContext: {runAsUser: 65534, runAsNonRoot: true}}
    - {securityContext: {runAsUser: 1000, fsGroup: 0}, main: {securityContext: {runAsUser: 0}}}

privileges:
  chance: 0.6
  rows:
    - main: {securityContext: {capabilities: {drop: [ALL], add: [NET_BIND_SERVICE]}, allowPrivilegeEscalation: false}}
    - main: {securityContext: {capabilities: {drop: [all]}, readOnlyRootFilesystem: true}}
    - main: {securityContext: {capabilities: {add: [net_admin, CHOWN], drop: [CHOWN]}}}
    - main: {securityContext: {capabilities: {add: [CAP_NET_ADMIN], drop: [CAP_NET_RAW]}}}
    - main: {securityContext: {capabilities: {add: [ALL], drop: [ALL]}}}
    - main: {securityContext: {privileged: true, seccompProfile: {type: RuntimeDefault}}}
    - main: {securityContext: {readOnlyRootFilesystem: true, allowPrivilegeEscalation: false}}
    - securityContext: {seccompProfile: {type: RuntimeDefault}}
    - securityContext: {appArmorProfile: {type: Unconfined}, seLinuxOptions: {level: "s0:c1,c2"}}
      main: {securityContext: {appArmorProfile: {type: Unconfined}, seLinuxOptions: {level: "s0:c3,c4"}}}

namespaces:
  chance: 0.65
  rows:
    - {hostname: h, subdomain: sub}
    - {subdomain: sub, setHostnameAsFQDN: true}
    - {hostnameOverride: other.example.test}
    - hostAliases: [{ip: 127.0.0.2, hostnames: [a, b.test]}, {ip: "::1", hostnames: [c]}]
    - dnsPolicy: None
      dnsConfig: {nameservers: [127.0.0.3], searches: [a.test., a.test], options: [{name: rotate, value: ""}]}
    - dnsConfig: {nameservers: [127.0.0.3, 127.0.0.4, 127.0.0.5], searches: [x.test], options: [{name: ndots, value: "2"}]}
    - {hostNetwork: true, dnsPolicy: ClusterFirstWithHostNet, hostname: h}
    - {hostPID: true, hostIPC: true}
    - {shareProcessNamespace: true}
    - securityContext: # no kernel.* sysctl, because the isolated host has them read-only
        sysctls: [{name: net.ipv4.ip_local_port_range, value: 2000 3000}, {name: net/ipv4/tcp_keepalive_time, value: "99"}]
    - {hostUsers: false}
    - {hostUsers: false, main: {securityContext: {procMount: Unmasked}}}

resources:
  chance: 0.6
  rows:
    - main: {resources: {limits: {cpu: 500m, memory: 64Mi}, requests: {cpu: 20m}}}
    - main: {resources: {limits: {cpu: 100m, memory: 100M}}}
    - main: {resources: {requests: {cpu: 1m, memory: 1Gi}}}
    - main: {resources: {requests: {cpu: "0", memory: "0"}, limits: {cpu: 1500m}}}
    - resources: {limits: {cpu: 300m, memory: 128Mi}, requests: {cpu: 30m}}
    - {runtimeClassName: heavy, overhead: {cpu: 10m, memory: 16Mi}}
    - {priorityClassName: system-node-critical}

# The tag $SEED exists, but the node has not pulled it. $PRIVATE asks for a password.
pulls:
  chance: 0.2
  rows:
    - main: {image: "$REGISTRY/test:$SEED"}
    - main: {image: "$REGISTRY/test:$SEED", imagePullPolicy: Never}
    - main: {imagePullPolicy: Always}
    - main: {image: "$REGISTRY/test:absent"}
    - initContainers: [{name: puller, image: "$REGISTRY/test:$SEED", command: ["true"]}]
      main: {image: "$REGISTRY/test:$SEED", imagePullPolicy: Never}
    - main: {image: "$PRIVATE/test:$SEED"}
    - {imagePullSecrets: [{name: login}], main: {image: "$PRIVATE/test:$SEED"}}
    - {imagePullSecrets: [{name: old-login}], main: {image: "$PRIVATE/test:$SEED"}}
    - {imagePullSecrets: [{name: wrong-login}], main: {image: "$PRIVATE/test:$SEED"}}
    - {imagePullSecrets: [{name: none}, {name: wrong-login}, {name: login}], main: {image: "$PRIVATE/test:$SEED"}}
    - {serviceAccountName: puller, main: {image: "$PRIVATE/test:$SEED", imagePullPolicy: Always}}

mistakes:
  chance: 0.15
  rows:
    - main: {env: [{name: X, valueFrom: {configMapKeyRef: {name: cm, key: none}}}]}
    - main: {envFrom: [{secretRef: {name: none}}]}
    - main: {workingDir: relative}
    - main: {securityContext: {capabilities: {add: [NET_BIND]}}}
    - main: {image: Bad Name}
    - volumes: [{name: unused, secret: {secretName: none}}]
    - volumes: [{name: unused, hostPath: {path: $HOST/none, type: Directory}}]
    - volumes: [{name: x, configMap: {name: cm, items: [{key: none, path: p}]}}]
      main: {volumeMounts: [{name: x, mountPath: /x}]}
    - volumes: [{name: x, hostPath: {path: $HOST/journal, type: DirectoryOrCreate}}]
      main: {volumeMounts: [{name: x, mountPath: /x}]}
    - securityContext: {sysctls: [{name: net.core.somaxconn, value: "999"}]}
    - securityContext: {seccompProfile: {type: Localhost, localhostProfile: none.json}}
    - main: {securityContext: {seccompProfile: {type: Localhost, localhostProfile: none.json}}}
    - securityContext: {appArmorProfile: {type: Localhost, localhostProfile: none}}
    - {nodeName: node-1, nodeSelector: {no-such: label}}
    - nodeName: node-1
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: no-such, operator: Exists}]}]
    - os: {name: windows}
