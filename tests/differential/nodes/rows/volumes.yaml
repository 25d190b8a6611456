# A viewer gets up to three of these volumes, each with one of the mounts.
sources:
  empty: {emptyDir: {}}
  mem: {emptyDir: {medium: Memory}}
  memsized: {emptyDir: {medium: Memory, sizeLimit: 200Mi}}
  host: {hostPath: {path: $HOST/a/b, type: DirectoryOrCreate}}
  map: {configMap: {name: cm}}
  items:
    configMap: {name: cm, defaultMode: 0500, items: [{key: A, path: A, mode: 0}, {key: b.conf, path: d/e/f}]}
  absent: {configMap: {name: none, optional: true}}
  secret: {secret: {secretName: sec, defaultMode: 0400}}
  partial:
    secret: {secretName: sec, optional: true, items: [{key: none, path: "n"}, {key: A, path: ./A, mode: 0604}]}
  down:
    downwardAPI:
      defaultMode: 0444
      items: &fields
        - {path: A, mode: 0640, fieldRef: {apiVersion: v1, fieldPath: metadata.annotations}}
        - {path: d/cpu, resourceFieldRef: {containerName: main, resource: requests.cpu, divisor: 1m}}
  both:
    projected:
      defaultMode: 0440
      sources: [{configMap: {name: cm}}, {secret: {name: sec}}, {serviceAccountToken: {path: token}}]
  chosen:
    projected:
      sources:
        - downwardAPI: {items: *fields}
        - configMap: {name: cm, optional: true, items: [{key: A, path: map, mode: 0600}, {key: none, path: "n"}]}
        - secret: {name: sec, optional: true, items: [{key: A, path: d/secret, mode: 0400}]}
        - serviceAccountToken: {path: d/token, audience: other, expirationSeconds: 600}
  image: {image: {reference: "$REGISTRY/test:files", pullPolicy: IfNotPresent}}
  local: {persistentVolumeClaim: {claimName: local-$SEED}}
  localro: {persistentVolumeClaim: {claimName: localro-$SEED, readOnly: true}}
  hostclaim: {persistentVolumeClaim: {claimName: hostclaim-$SEED}}
  generic:
    ephemeral:
      volumeClaimTemplate:
        spec: {storageClassName: generic-$SEED, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}

# The PersistentVolumes behind the sources of the same name. Their directories hold the files `A` and `d/e/f`.
persistent:
  local: {local: {path: $HOST/local}}
  localro: {local: {path: $HOST/localro}}
  hostclaim: {hostPath: {path: $HOST/hostclaim}}
  generic: {local: {path: $HOST/generic}}

# Half of the mounts get one of these.
mounts:
  - {readOnly: true}
  - {readOnly: true, recursiveReadOnly: IfPossible}
  - {subPath: A}
  - {subPath: d/e}
  - {subPath: d/new, readOnly: true}
  - {subPath: .}
  - {subPathExpr: $(POD)/x}
  - {subPathExpr: $(TENANT)}
  - {mountPropagation: HostToContainer}
