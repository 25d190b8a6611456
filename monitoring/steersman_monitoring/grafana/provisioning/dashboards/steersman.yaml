# Where Grafana finds the dashboards: the files of monitoring/grafana/dashboards. For /etc/grafana/provisioning/dashboards.
apiVersion: 1
providers:
  - name: Steersman
    folder: Steersman
    type: file
    allowUiUpdates: false
    options:
      path: /etc/grafana/dashboards/steersman
