---
# No block of this role may have `always`, with which ansible-core before 2.17 continues on the other hosts after a failure.
- name: Bring every host up to date, and stop everywhere at the first failure
  any_errors_fatal: true
  block:
    - name: Check the play
      ansible.builtin.import_tasks: check_play.yml

    - name: Create a new group
      ansible.builtin.include_tasks: create_group.yml
      when: quorate_is_new_group | bool

    - name: Read the state of the hosts
      ansible.builtin.import_tasks: inspect.yml

    - name: Validate the package and the files
      ansible.builtin.import_tasks: validate.yml

    # The run may stop after it has installed a new file, and before it has deleted an old one.
    - name: Record the files that the hosts may get
      ansible.builtin.import_tasks: record_files.yml
      vars:
        quorate_names: "{{ quorate_recorded_files | union(quorate_present_files) | sort }}"
      when: not ansible_check_mode

    # A new group needs all its members to start, so these hosts do not take turns.
    - name: Install where no agent is running
      ansible.builtin.include_tasks: start.yml
      when: not quorate_is_running

    # An older version refuses a file with newer keys, so every host is upgraded before any is reloaded.
    - name: Upgrade one host at a time
      ansible.builtin.include_tasks: upgrade.yml
      loop: "{{ quorate_turns | selectattr('needs_package') | map(attribute='host') | list }}"
      loop_control: {loop_var: quorate_turn}

    - name: Reload one host at a time
      ansible.builtin.include_tasks: reload.yml
      loop: "{{ quorate_turns | selectattr('needs_files') | map(attribute='host') | list }}"
      loop_control: {loop_var: quorate_turn}

    - name: Record the files that the hosts have
      ansible.builtin.import_tasks: record_files.yml
      vars:
        quorate_names: "{{ quorate_present_files }}"
      when: not ansible_check_mode

    - name: Enable the units
      ansible.builtin.systemd:
        name: "{{ item }}"
        enabled: true
      loop: ["{{ quorate_watchdog }}", "{{ quorate_agent }}"]
      when: quorate_is_running

    - name: Wait until the groups of a new agent are healthy
      ansible.builtin.include_tasks: wait_for_start.yml
      when: not quorate_is_running and not ansible_check_mode
