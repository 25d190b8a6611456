apiVersion: v1
kind: Service
metadata: {labels: {app: web}}
spec:
  selector: {app: web}
  ports: [{name: http, port: 80, targetPort: http}, {name: metrics, port: 9090}]
---
apiVersion: v1
kind: Service
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: db}
  ports: [{port: 5432}]
---
apiVersion: v1
kind: Service
spec:
  type: NodePort
  sessionAffinity: ClientIP
  selector: {app: dns}
  ports: [{name: tcp, port: 53, protocol: TCP}, {name: udp, port: 53, protocol: UDP}]
---
apiVersion: v1
kind: Service
spec:
  type: LoadBalancer
  externalTrafficPolicy: Local
  loadBalancerSourceRanges: [10.1.0.0/16]
  selector: {app: edge}
  ports: [{port: 443, targetPort: 8443, appProtocol: https}]
---
apiVersion: v1
kind: Service
spec: {type: ExternalName, externalName: db.example.test}
---
apiVersion: v1
kind: Endpoints
subsets: [{addresses: [{ip: 10.1.2.3}], ports: [{name: sql, port: 5432}]}]
---
apiVersion: discovery.k8s.io/v1
kind: EndpointSlice
metadata: {labels: {kubernetes.io/service-name: external}}
addressType: IPv4
ports: [{name: sql, port: 5432}]
endpoints: [{addresses: [10.1.2.3], conditions: {ready: true}, zone: a}]
---
apiVersion: networking.k8s.io/v1
kind: Ingress
spec:
  ingressClassName: public
  tls: [{hosts: [shop.example.test], secretName: tls}]
  rules:
    - host: shop.example.test
      http:
        paths:
          - {path: /, pathType: Prefix, backend: {service: {name: web, port: {name: http}}}}
          - {path: /api, pathType: Exact, backend: {service: {name: api, port: {number: 80}}}}
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
spec: {controller: example.test/proxy}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
spec:
  podSelector: {matchLabels: {app: db}}
  policyTypes: [Ingress, Egress]
  ingress:
    - from: [{podSelector: {matchLabels: {app: web}}}, {ipBlock: {cidr: 10.1.0.0/16, except: [10.1.2.0/24]}}]
      ports: [{port: 5432}]
  egress: [{to: [{namespaceSelector: {}}], ports: [{port: 53, protocol: UDP}]}]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
spec: {podSelector: {}, ingress: []}
