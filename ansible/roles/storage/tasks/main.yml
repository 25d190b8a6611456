# The NFS server. Debian's nfs-kernel-server exports one directory to the nodes, with a subdirectory for each claim.
- name: Export the directory to the nodes
  steersman_files:
    files:
      - { path: "{{ storage_export }}", directory: true, mode: "0711" }
      - path: /etc/exports.d/steersman.exports
        content: "{{ lookup('ansible.builtin.template', 'steersman.exports.j2') }}"
        read_by: nfs-server
  register: storage_written

- name: Start the NFS server
  ansible.builtin.systemd_service:
    name: nfs-server
    enabled: true
    state: "{{ 'reloaded' if storage_written.readers else 'started' }}"
  when: not ansible_check_mode
