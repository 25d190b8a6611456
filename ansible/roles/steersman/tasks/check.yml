- name: Check the names and the values of the variables
  ansible.builtin.assert:
    that: query('steersman_mistakes') | length == 0
    fail_msg: "{{ inventory_hostname }}: {{ query('steersman_mistakes') | join('; ') }}"
    quiet: true
  any_errors_fatal: true
  tags: [always]
