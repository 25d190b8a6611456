# Two tools with configurations that the file itself has, as Prometheus and Grafana.
configs:
  rules: {content: "scrape every 5s"}
  sources: {content: "prometheus"}
services:
  grafana:
    build: service
    environment: {NAME: grafana, SAYS: /etc/sources, ASKS: prometheus}
    configs: [{source: sources, target: /etc/sources}]
  prometheus:
    build: service
    user: "65534:65534"
    tmpfs: ["/www:exec"]
    environment: {NAME: prometheus, SAYS: /rules}
    configs: [rules]
