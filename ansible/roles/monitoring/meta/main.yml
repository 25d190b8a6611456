galaxy_info:
  role_name: monitoring
  author: Steersman
  description: Prometheus and Grafana
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [steersman]
