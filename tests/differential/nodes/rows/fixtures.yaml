# The objects that all pods share, by the path of their collection.
/api/v1/namespaces/default/configmaps:
  - metadata: {name: cm}
    data: {A: from-map, b.conf: "x\ny\n", 1st: $(A), .dot: "", vars.env: "A='from-file'\n"}
    binaryData: {bin: QUJD}
/api/v1/namespaces/default/secrets:
  - metadata: {name: sec}
    stringData: {A: from-secret, key: "p$$w ü\n"}
  - metadata: {name: login}
    type: kubernetes.io/dockerconfigjson
    stringData: {.dockerconfigjson: '{"auths": {"$PRIVATE": {"username": "user", "password": "secret"}}}'}
  - metadata: {name: old-login}
    type: kubernetes.io/dockercfg
    stringData: {.dockercfg: '{"http://$PRIVATE/v1/": {"auth": "dXNlcjpzZWNyZXQ="}}'}
  - metadata: {name: wrong-login}
    type: kubernetes.io/dockerconfigjson
    stringData: {.dockerconfigjson: '{"auths": {"$PRIVATE": {"username": "user", "password": "wrong"}}}'}
/api/v1/namespaces/default/services:
  - metadata: {name: web}
    spec: {ports: [{name: http-alt, port: 80}, {name: dns, port: 53, protocol: UDP}]}
/api/v1/namespaces/default/serviceaccounts:
  - metadata: {name: puller}
    imagePullSecrets: [{name: login}]
/apis/node.k8s.io/v1/runtimeclasses:
  - metadata: {name: heavy}
    handler: runc
    overhead: {podFixed: {cpu: 10m, memory: 16Mi}}
