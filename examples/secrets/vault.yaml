# A pod reads a password from Vault at /secrets/password. See docs/guides/external-secrets.md.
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
  secretObjects:                  # optional: a copy in the Secret "database"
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
