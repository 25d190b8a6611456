galaxy_info:
  role_name: steersman
  author: Steersman
  description: Default settings for all roles and playbooks; changes nothing
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
    - name: Ubuntu
      versions: [noble]
    - name: Fedora
      versions: [all]
    - name: EL
      versions: ["9"]
dependencies: []
