# Where Grafana finds the cluster's Prometheus. Dashboards name it by its uid. For /etc/grafana/provisioning/datasources.
apiVersion: 1
datasources:
  - name: Steersman
    uid: prometheus
    type: prometheus
    access: proxy
    url: http://localhost:9090
    isDefault: true
    jsonData:
      httpMethod: POST
      timeInterval: 15s # how often Prometheus scrapes: queries look back at least four times as far
