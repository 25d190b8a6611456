# Install a cluster on the inventory's hosts. It is safe to run again: new hosts join, and changed settings or releases are
# rolled out one host at a time. Hosts that are up to date are not changed.
- name: Check the inventory
  hosts: "{{ query('steersman_required_hosts', 'control:nodes:monitoring:storage') }}"
  gather_facts: false
  tasks:
    - name: Check the variables
      ansible.builtin.import_role: { name: steersman, tasks_from: check }

- name: Prepare every host
  hosts: control:nodes:monitoring:storage
  become: true
  gather_facts: false
  any_errors_fatal: true
  roles: [common]

- name: Set up the control plane
  hosts: control
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" } # s; an emulated or very busy host answers systemctl late
  gather_facts: false
  any_errors_fatal: true
  roles: [control]

- name: Join or restart the members, one at a time
  hosts: control
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  roles: [steersman]
  tasks:
    - name: Join or restart this member
      ansible.builtin.include_role: { name: control, tasks_from: turn }
      when: not ansible_check_mode

- name: Set up the nodes
  hosts: nodes
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  any_errors_fatal: true
  roles: [node]

- name: Restart the agents, one at a time
  hosts: nodes
  become: true
  environment: { SYSTEMD_BUS_TIMEOUT: "120" }
  gather_facts: false
  any_errors_fatal: true
  serial: 1
  roles: [steersman]
  tasks:
    - name: Restart this node's agent
      ansible.builtin.include_role: { name: node, tasks_from: turn }
      when: not ansible_check_mode and node_installed.needs_restart | default(false)

- name: Set up monitoring
  hosts: monitoring
  become: true
  gather_facts: false
  roles: [monitoring]

- name: Export the shared storage
  hosts: storage
  become: true
  gather_facts: false
  roles: [storage]

- name: Mount the shared storage on every node
  hosts: nodes
  become: true
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: Mount the shared storage
      ansible.builtin.include_role: { name: storage, tasks_from: node }
      when: groups['storage'] | default([]) | length > 0

- name: Print a summary
  hosts: localhost
  connection: local
  gather_facts: false
  roles: [steersman]
  tasks:
    - name: List the nodes
      ansible.builtin.command: "{{ steersman_steer }} get nodes"
      register: site_nodes
      changed_when: false
      when: not ansible_check_mode

    - name: Read which components the cluster has disabled
      ansible.builtin.command: "{{ steersman_steer }} cluster components -o json"
      register: site_components
      changed_when: false
      when: not ansible_check_mode and steersman_disabled | length > 0

    - name: Check that the cluster agrees with steersman_disable
      ansible.builtin.assert:
        that: item.choice == 'disabled' or item.name not in steersman_disabled
        fail_msg: >-
          steersman_disable applies only to a new cluster. Run `steer cluster components --disable {{ item.name }}`, which
          first lists what would stop, or remove {{ item.name }} from the inventory
        quiet: true
      loop: "{{ (site_components.stdout | default('{}') | from_json).components | default([]) }}"
      loop_control: { label: "{{ item.name }}" }

    - name: Print how to use the cluster
      ansible.builtin.debug:
        msg: |-
          {{ site_nodes.stdout | default('') }}

          export STEERSMAN_CONFIG={{ steersman_secrets }}/config.yaml   # steer get pods -A
          export KUBECONFIG={{ steersman_secrets }}/kubeconfig          # kubectl get pods -A
