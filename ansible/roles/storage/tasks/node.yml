# Mounts the NFS export on a node, at the path that the agent expects.
- name: Install the mount unit
  steersman_files:
    files:
      - path: /etc/systemd/system/var-lib-steersman-shared.mount
        content: "{{ lookup('ansible.builtin.template', 'shared.mount.j2') }}"
        read_by: shared
  register: storage_mount

- name: Mount the shared storage
  ansible.builtin.systemd_service:
    name: var-lib-steersman-shared.mount
    daemon_reload: true
    enabled: true
    state: started # an active mount stays unchanged until the next boot
  when: not (ansible_check_mode and storage_mount is changed)

- name: Create the StorageClass
  ansible.builtin.command:
    cmd: "{{ steersman_steer }} apply -f -"
    stdin: "{{ lookup('ansible.builtin.file', 'storageclass.yaml') }}"
  register: storage_class
  changed_when: storage_class.stdout is search(' (created|configured)')
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode
