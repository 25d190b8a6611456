- name: Run the preflight checks
  ansible.builtin.import_tasks: look.yml
  tags: [always]

- name: Create the cluster's secrets on this machine
  ansible.builtin.import_tasks: secrets.yml

- name: Install packages
  ansible.builtin.import_tasks: packages.yml
  vars:
    packages_missing: "{{ common_look.missing }}"

- name: Configure the kernel, clock and containerd, and record the host's cluster
  steersman_files:
    files: >-
      {{ common_files + (common_files_chrony if 'chrony' not in common_look.left_alone else [])
      + (common_files_node if is_node and 'containerd' not in common_look.left_alone else []) }}
  vars:
    is_node: "{{ inventory_hostname in groups['nodes'] | default([]) }}"
    common_files:
      - { path: "{{ steersman_etc }}", directory: true }
      - { path: "{{ steersman_data }}", directory: true }
      - { path: "{{ steersman_home }}/releases", directory: true }
      - { path: "{{ steersman_etc }}/cluster", content: "{{ steersman_identity }}\n" }
      - path: /etc/modules-load.d/steersman.conf
        read_by: systemd-modules-load
        content: "{{ lookup('ansible.builtin.template', 'modules.conf.j2') }}"
      - path: /etc/sysctl.d/90-steersman.conf
        read_by: systemd-sysctl
        content: "{{ lookup('ansible.builtin.template', 'sysctl.conf.j2') }}"
      - path: /etc/systemd/system/steersman-clock.service
        content: "{{ lookup('ansible.builtin.file', 'steersman-clock.service', rstrip=false) }}"
      - path: /etc/systemd/system/steersman-clock.timer
        content: "{{ lookup('ansible.builtin.file', 'steersman-clock.timer', rstrip=false) }}"
        read_by: steersman-clock.timer
      - { path: /etc/systemd/system/timers.target.wants, directory: true }
      - { path: /etc/systemd/system/timers.target.wants/steersman-clock.timer, link: ../steersman-clock.timer }
      - { path: /usr/local/bin/steer, link: "{{ steersman_home }}/current/bin/steer" }
      - { path: /usr/local/bin/steer-control, link: "{{ steersman_home }}/current/bin/steer-control" }
      - { path: /usr/local/bin/steer-node, link: "{{ steersman_home }}/current/bin/steer-node" }
    common_files_chrony:
      - path: /etc/chrony/conf.d/steersman.conf
        read_by: chrony
        content: "{{ lookup('ansible.builtin.file', 'chrony.conf', rstrip=false) }}"
    common_files_node:
      - { path: /etc/containerd, directory: true }
      - path: /etc/containerd/config.toml
        read_by: containerd
        content: "{{ lookup('ansible.builtin.file', 'containerd.toml', rstrip=false) }}"
  register: common_written

- name: Start services, and restart those whose configuration changed
  ansible.builtin.command: >- # noqa: command-instead-of-module - one run for all
    systemctl restart {{ units | unique | join(' ') }}
  vars:
    own: [chrony, containerd, systemd-modules-load, systemd-sysctl]
    units: "{{ common_written.readers + common_look.stopped + (common_look.stale | intersect(own)) }}"
  changed_when: true
  when: units | length > 0

- name: Enable the services at boot
  ansible.builtin.command: >- # noqa: command-instead-of-module - as above
    systemctl enable --quiet {{ common_look.stopped | join(' ') }}
  changed_when: true
  when: common_look.stopped | length > 0

- name: Install the release
  ansible.builtin.import_tasks: release.yml
