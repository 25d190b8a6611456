replicas: 1
connections: 20
