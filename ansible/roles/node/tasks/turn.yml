# One agent is restarted: its pods go on, and it adopts them. The next one's turn comes when this one speaks to the control
# plane again.
- name: Restart the agent
  ansible.builtin.systemd_service:
    name: steersman-node
    daemon_reload: true
    state: restarted

- name: Poll the agent's health through the control plane
  ansible.builtin.uri:
    url: https://{{ member }}:{{ steersman_rest_port }}/api/v1/nodes/{{ inventory_hostname }}/proxy/healthz
    ca_path: "{{ steersman_ca }}"
    client_cert: "{{ steersman_secrets }}/pki/admin.crt"
    client_key: "{{ steersman_secrets }}/pki/admin.key"
  vars:
    member: "{{ hostvars[groups['control'][0]].steersman_address }}"
  register: node_well
  until: node_well.status == 200
  retries: "{{ (node_ready_s / 2) | int }}"
  delay: 2
  delegate_to: localhost
  become: false

- name: Wait until the node is Ready
  ansible.builtin.import_tasks: ready.yml
