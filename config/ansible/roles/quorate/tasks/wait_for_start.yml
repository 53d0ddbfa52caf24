---
- name: Wait until the groups are healthy
  ansible.builtin.command:
    argv: "{{ quorate_status_command }}"
  register: quorate_status
  until: not quorate_new_problems and not quorate_groups | rejectattr('verdict.level', 'eq', 'good') | list
  retries: "{{ (quorate_timeout_s | int / 3) | int }}"
  delay: 3
  changed_when: false
  ignore_errors: true
  no_log: true  # the document is long

- name: Stop if a group is not healthy
  ansible.builtin.fail:
    msg: "{{ ['The agent was started, and keeps running.', quorate_new_problems] | select | list + quorate_unhealthy }}"
  vars:
    quorate_verdicts: "{{ quorate_groups | map(attribute='verdict') | rejectattr('level', 'eq', 'good') | list }}"
    quorate_unhealthy: "{{ quorate_verdicts | map(attribute='sentence') | zip(quorate_verdicts | map(attribute='why')) | map('join', '; ') | list }}"
  when: quorate_status is failed
