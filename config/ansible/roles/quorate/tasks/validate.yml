---
# The version that will run checks the files that it will have, in a private mount namespace. This also runs with --check.
- name: Validate in a temporary directory
  check_mode: false
  block:
    - name: Create the temporary directory
      ansible.builtin.tempfile:
        state: directory
        path: /var/tmp
        prefix: quorate-
      register: quorate_stage
      changed_when: false

    - name: Copy the present files there
      ansible.builtin.shell: if [ -d /etc/quorate ]; then cp -aT /etc/quorate/. etc; else mkdir -m 755 etc; fi
      args:
        chdir: "{{ quorate_stage.path }}"
      changed_when: false

    - name: Compare the files
      ansible.builtin.import_tasks: copy_files.yml
      vars:
        quorate_destination: "{{ quorate_stage.path }}/etc"
        quorate_owner: "{{ quorate_checking_user }}"

    - name: Upload the new package
      ansible.builtin.copy:
        src: "{{ quorate_package }}"
        dest: "{{ quorate_stage.path }}/quorate.deb"
        mode: "0644"
      when: quorate_needs_package
      changed_when: false
      diff: false

    - name: Check the configuration
      ansible.builtin.shell: |
        set -eu
        if [ -e quorate.deb ]; then
            chmod 711 .
            dpkg-deb --extract quorate.deb new
            python=$PWD/new/opt/quorate/bin/python3
        else
            python=/opt/quorate/bin/python3
        fi
        if mkdir /etc/quorate 2> /dev/null; then trap 'rmdir /etc/quorate' EXIT; fi
        unshare --mount sh -ec 'mount --bind etc /etc/quorate; cd /; exec "$@"' sh runuser -u {{ quorate_checking_user | quote }} -- \
            "$python" -I -m agent config check --node {{ quorate_node | quote }} /etc/quorate/quorate.yaml
      args:
        chdir: "{{ quorate_stage.path }}"
      register: quorate_check
      failed_when: false
      changed_when: false
  rescue:
    - name: Note the failure
      ansible.builtin.set_fact:
        quorate_check: {rc: 1, stderr_lines: ["{{ ansible_failed_result.msg | default('See the error above.') }}"]}

- name: Remove the temporary directory
  ansible.builtin.file:
    path: "{{ quorate_stage.path }}"
    state: absent
  when: quorate_stage.path is defined
  changed_when: false
  check_mode: false
  diff: false

- name: Stop if the configuration is not valid
  ansible.builtin.fail:
    msg: "{{ ['No host was changed.'] + quorate_check.stderr_lines }}"
  when: quorate_check.rc != 0

- name: Note what this host needs
  ansible.builtin.set_fact:
    quorate_plan:
      host: "{{ inventory_hostname }}"
      takes_turns: "{{ quorate_is_running and not ansible_check_mode }}"
      leads: "{{ quorate_led_before | length > 0 }}"
      needs_package: "{{ quorate_needs_package }}"
      needs_files: "{{ quorate_files_copy is changed or quorate_files_deletion is changed or quorate_interrupted.rc == 0 }}"

- name: Put the leaders last
  ansible.builtin.set_fact:
    quorate_turns: "{{ ansible_play_hosts | map('extract', hostvars, 'quorate_plan') | selectattr('takes_turns') | sort(attribute='leads') }}"
