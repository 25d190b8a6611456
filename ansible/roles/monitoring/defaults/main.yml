# Addresses and networks that may ask Prometheus (port 9090) beside this host and the control hosts: whoever may sees all
# metrics.
monitoring_clients: []
# True replaces the certificate by which Prometheus is known; one that ends within a quarter is replaced anyway.
monitoring_new_certificate: false
