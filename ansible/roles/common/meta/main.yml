galaxy_info:
  role_name: common
  author: Steersman
  description: Base configuration of every host in a cluster
  license: Apache-2.0
  min_ansible_version: "2.15"
  platforms:
    - name: Debian
      versions: [bookworm]
dependencies: [steersman]
