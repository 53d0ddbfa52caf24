---
- name: Read the users
  ansible.builtin.getent:
    database: passwd

- name: Read the state of the agent
  ansible.builtin.systemd:
    name: "{{ quorate_agent }}"
  register: quorate_unit

- name: Note whether the agent is running
  ansible.builtin.set_fact:
    quorate_is_running: "{{ quorate_unit.status.MainPID | default('0') != '0' }}"

- name: Check the user
  ansible.builtin.assert:
    that:
      - quorate_user == 'postgres' or quorate_user in ansible_facts.getent_passwd
      - not quorate_is_running or quorate_unit.status.User | default('root', true) == quorate_user
    fail_msg: quorate_user is {{ quorate_user }}, but that user does not exist here, or the agent is running as another.
    quiet: true

- name: Read the state of the groups
  ansible.builtin.command:
    argv: "{{ quorate_status_command }}"
  register: quorate_status
  when: quorate_is_running
  changed_when: false
  check_mode: false

- name: Read their state before an interrupted reload
  ansible.builtin.command:
    argv: [cat, "{{ quorate_previous }}/groups.json"]
  register: quorate_interrupted
  failed_when: false
  changed_when: false
  check_mode: false

- name: Note the state of the groups
  ansible.builtin.set_fact:
    quorate_groups_before: >-
      {{ [] if not quorate_is_running else quorate_interrupted.stdout | from_json if quorate_interrupted.rc == 0 else quorate_groups }}
    quorate_led_before: "{{ quorate_led_groups if quorate_is_running else [] }}"

- name: List the files on the control node
  ansible.builtin.command:
    argv: [find, -L, ., -type, f, -printf, '%P\n']
    chdir: "{{ quorate_files }}"
  register: quorate_listing
  delegate_to: localhost
  become: false
  changed_when: false
  check_mode: false

- name: Read which files it had in earlier runs
  ansible.builtin.command:
    argv: [cat, "{{ quorate_record }}"]
  register: quorate_record_read
  failed_when: false
  changed_when: false
  check_mode: false

- name: Compare the package with the one that the role has last installed
  ansible.builtin.copy:
    src: "{{ quorate_package }}"
    dest: "{{ quorate_cache }}/quorate.deb"
    mode: "0644"
  register: quorate_package_copy
  check_mode: true
  diff: false

- name: Compare the installed version with that package
  ansible.builtin.shell: >-
    [ "$(dpkg-query -Wf '${db:Status-Status} ${Version}' quorate)" = "installed $(dpkg-deb -f {{ quorate_cache }}/quorate.deb Version)" ]
  register: quorate_same_version
  failed_when: false
  changed_when: quorate_same_version.rc != 0
  check_mode: false

- name: Note whether the package is needed
  ansible.builtin.set_fact:
    quorate_needs_package: "{{ quorate_package_copy is changed or quorate_same_version is changed }}"

- name: Check that the leases would outlast a restart of the agent
  ansible.builtin.assert:
    that: item.paused or item.lease_remaining_s is none or item.lease_remaining_s >= 3
    fail_msg: The lease of {{ item.name }} may expire during the upgrade. Run `quorate pause {{ item.name }}` first, and resume it afterwards.
    quiet: true
  loop: "{{ quorate_led_before }}"
  loop_control: {label: "{{ item.name }}"}
  when: quorate_needs_package
