# As the options of `steer monitoring install`. An empty variable keeps the cluster's value, and "none" removes it.
monitoring_notify: [] # URLs of chat channels, webhooks or mail servers
monitoring_alertmanager_config: "" # instead of monitoring_notify: the path of a file on the workstation
monitoring_heartbeat_url: ""
# Addresses and networks that may query Prometheus (port 9090), besides this host and the control hosts. They can read all
# metrics.
monitoring_clients: []
# The IP address at which Grafana listens, with plain HTTP. If this is empty, a host with a public address uses 127.0.0.1,
# and any other host all its addresses.
monitoring_grafana_address: ""
# Set to true to replace Prometheus' client certificate. It is always replaced in its last three months.
monitoring_new_certificate: false
# The apt repository from which Grafana is installed if the host's own sources lack it. With "", the host may stay without it.
monitoring_grafana_repository: https://apt.grafana.com
# On the workstation: the generated password of Grafana's administrator.
monitoring_password_file: "{{ steersman_secrets }}/monitoring/grafana-password"
