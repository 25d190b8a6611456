# What an agent needs, and the start of those that are new. One that has to be restarted waits for its turn (turn.yml).
- name: Stop in check mode if the certificates do not exist yet
  ansible.builtin.meta: end_host
  when: ansible_check_mode and steersman_ca is not file

- name: Read the hash of the cluster's CA
  ansible.builtin.command: "{{ steersman_tools }}/steer-control pki hash --dir {{ steersman_secrets | quote }}/pki"
  register: node_ca_hash
  changed_when: false
  check_mode: false
  delegate_to: localhost
  become: false
  run_once: true

- name: Create a join token
  ansible.builtin.command: "{{ steersman_steer }} token create --ttl 1h --uses 1 --description {{ inventory_hostname }}"
  register: node_token
  changed_when: true
  delegate_to: localhost
  become: false
  when: not common_look.has_joined

- name: Install the agent's directories, token and systemd units
  steersman_files:
    files: "{{ wanted + ([] if common_look.has_joined else joining) + (delegated if common_look.cgroup == 2 else []) }}"
  vars:
    wanted:
      - { path: "{{ steersman_data }}/node", directory: true, mode: "0700" }
      - { path: "{{ steersman_etc }}/node", directory: true, mode: "0700" }
      - path: /etc/systemd/system/steersman-node.service
        content: "{{ lookup('ansible.builtin.template', 'steersman-node.service.j2') }}"
        read_by: steersman-node
      - path: "{{ steersman_home }}/current"
        read_by: steersman-node
        link: "{{ steersman_home }}/releases/{{ common_release[2] }}"
    joining:
      - { path: "{{ steersman_etc }}/node/token", content: "{{ (node_token.stdout_lines | default(['']))[0] }}\n", mode: "0600" }
    delegated:
      - path: /etc/systemd/system/steersman-pods.service
        content: "{{ lookup('ansible.builtin.template', 'steersman-pods.service.j2') }}"
  register: node_written

- name: Decide whether the agent must restart
  ansible.builtin.set_fact:
    node_restarts: >-
      {{ common_look.has_joined and ('steersman-node' in common_look.stale or 'steersman-node' in node_written.readers) }}

- name: Start the agent
  ansible.builtin.systemd_service:
    name: steersman-node
    daemon_reload: true
    enabled: true
    state: started
  when: not (ansible_check_mode and node_written is changed)

- name: Wait until the nodes are Ready
  ansible.builtin.import_tasks: ready.yml
