# One member of a cluster that stands, while all others serve: it joins, or it is restarted after it gave leadership away.
- name: Wait until all members are healthy
  ansible.builtin.import_tasks: well.yml

- name: Add the new member
  ansible.builtin.command: >-
    {{ steersman_steer }} cluster add {{ inventory_hostname }} {{ steersman_address }}:{{ steersman_raft_port }}
  changed_when: true
  delegate_to: localhost
  become: false
  when:
    - control_joins
    - inventory_hostname not in (control_members.stdout | from_json).members | map(attribute='name')

- name: Transfer leadership to another member
  ansible.builtin.command: "{{ steersman_steer }} cluster transfer-leader {{ others | first }}"
  vars:
    others: >-
      {{ (control_members.stdout | from_json).members | selectattr('role', 'eq', 'follower') | selectattr('reachable')
      | map(attribute='name') | difference([inventory_hostname]) | list }}
  changed_when: true
  delegate_to: localhost
  become: false
  when:
    - control_restarts
    - (control_members.stdout | from_json).leader == inventory_hostname
    - others | length > 0

- name: Start or restart the member
  ansible.builtin.systemd_service:
    name: steersman-control
    daemon_reload: true
    enabled: true
    state: restarted

- name: Promote the new member to a voter
  ansible.builtin.command: "{{ steersman_steer }} cluster promote {{ inventory_hostname }}"
  changed_when: true
  delegate_to: localhost
  become: false
  when:
    - control_joins
    - >-
      inventory_hostname not in (control_members.stdout | from_json).members
      | rejectattr('role', 'eq', 'learner') | map(attribute='name')

- name: Wait until the member responds
  ansible.builtin.uri:
    url: https://{{ steersman_address }}:{{ steersman_rest_port }}/readyz
    ca_path: "{{ steersman_ca }}"
  register: control_ready
  until: control_ready.status == 200
  retries: "{{ (control_ready_s / 2) | int }}"
  delay: 2
  delegate_to: localhost
  become: false

- name: Wait until all members are healthy again
  ansible.builtin.import_tasks: well.yml
