image: web:1
replicas: 1
strategy: RollingUpdate
serviceType: ClusterIP
port: 80
metrics: true
tier: front
settings: {mode: production, level: info}
credentials: {user: shop, password: secret}
users: [{kind: User, name: jane}]
