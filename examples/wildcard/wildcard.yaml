# A wildcard certificate from Let's Encrypt, with DNS-01 challenges over RFC 2136. See docs/guides/https.md.
# A wildcard covers one label: wiki.home.example.com, but not a.wiki.home.example.com.
# cert-manager renews the certificate, and the proxies load the new one without a restart.
#
# To resolve the names on a LAN with dnsmasq, write `address=/home.example.com/ADDRESS`. Devices that use another
# resolver do not see them. If the nodes' resolver lacks them, add them for pods as docs/guides/dns.md shows.
# With an address pool, ADDRESS survives a node's failure.
apiVersion: cert-manager.io/v1
kind: ClusterIssuer
metadata:
  name: letsencrypt
spec:
  acme:
    server: https://acme-v02.api.letsencrypt.org/directory
    email: you@example.com
    privateKeySecretRef: {name: letsencrypt-account}
    solvers:
    - dns01:
        rfc2136:
          nameserver: ns1.example.com:53
          tsigKeyName: cert-manager
          tsigAlgorithm: HMACSHA256
          tsigSecretSecretRef: {name: dns-key, key: secret}
---
apiVersion: cert-manager.io/v1
kind: Certificate
metadata:
  name: wildcard
  namespace: kube-system
spec:
  secretName: wildcard-tls
  issuerRef: {kind: ClusterIssuer, name: letsencrypt}
  dnsNames: ["*.home.example.com", home.example.com]
