---
- name: Let the agents test the change
  ansible.builtin.wait_for:
    timeout: "{{ quorate_settle_s if quorate_groups_before else 1 }}"

- name: Wait until no group is worse than before
  ansible.builtin.command:
    argv: "{{ quorate_status_command }}"
  register: quorate_status
  until: not quorate_new_problems
  retries: "{{ (quorate_timeout_s | int / 3) | int }}"
  delay: 3
  changed_when: false
  ignore_errors: true
  no_log: true  # the document is long

- name: Stop if a group is worse
  ansible.builtin.fail:
    msg: "{{ ['No further host was changed.'] + quorate_new_problems.splitlines() }}"
  when: quorate_status is failed
