# Checks the members' health from this machine, as a client. Members that have not joined yet are ignored.
- name: Poll until every member is healthy
  ansible.builtin.command: "{{ steersman_steer }} --request-timeout 5 cluster members -o json"
  register: control_members
  until: control_members.rc == 0 and (control_members.stdout | from_json).well == (control_members.stdout | from_json).voters
  retries: "{{ (control_ready_s / 2) | int }}"
  delay: 2
  changed_when: false
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode
