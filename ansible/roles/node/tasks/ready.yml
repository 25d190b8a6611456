- name: Poll until the nodes of this batch are Ready
  ansible.builtin.command: >-
    {{ steersman_steer }} wait node {{ ansible_play_batch | join(' ') }} --for=condition=Ready --timeout=10s
  register: node_ready
  until: node_ready.rc == 0
  retries: "{{ (node_ready_s / 10) | int }}"
  delay: 1
  changed_when: false
  delegate_to: localhost
  become: false
  run_once: true
  when: not ansible_check_mode
