galaxy_info:
  role_name: storage
  author: Steersman
  description: A directory that all nodes share, by NFS, and the StorageClass `shared`
  license: Apache-2.0
  min_ansible_version: "2.14"
  platforms:
    - name: Debian
      versions: [bookworm, trixie]
dependencies: [steersman]
