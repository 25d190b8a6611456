# A pod reads a password from Vault at /secrets/password. See docs/guides/csi.md.
#
# The driver's chart needs `tokenRequests` to give the provider a token of the pod's service account,
# `enableSecretRotation` to make the files follow the store, and `syncSecret.enabled` for copies in Secrets.
# The agent asks the driver to refresh each volume once a minute. The driver asks the store if `rotationPollInterval`
# has passed, which is 2 minutes by default. Variables and `subPath` mounts keep the old value until a restart.
# A pod can use only the classes of its own namespace, and must mount the volume with `readOnly: true`.
apiVersion: secrets-store.csi.x-k8s.io/v1
kind: SecretProviderClass
metadata:
  name: database
spec:
  provider: vault
  parameters:
    vaultAddress: https://vault.example.com:8200
    roleName: shop
    objects: |
      - {objectName: password, secretPath: secret/data/shop/database, secretKey: password}
  secretObjects:                  # optional: a copy in the Secret "database", while a pod mounts the volume
  - secretName: database
    type: Opaque
    data: [{objectName: password, key: password}]
---
apiVersion: v1
kind: Pod
metadata:
  name: app
spec:
  containers:
  - name: app
    image: busybox
    command: [sleep, "3600"]
    volumeMounts: [{name: secrets, mountPath: /secrets, readOnly: true}]
  volumes:
  - name: secrets
    csi:
      driver: secrets-store.csi.k8s.io
      readOnly: true
      volumeAttributes: {secretProviderClass: database}
