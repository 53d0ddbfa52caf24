---
- name: Report that the agent would be started
  ansible.builtin.debug:
    msg: "{{ quorate_agent }} would be started."
  changed_when: true
  when: ansible_check_mode

- name: Install and start
  when: not ansible_check_mode
  block:
    - name: Install the package
      ansible.builtin.import_tasks: install_package.yml
      when: quorate_needs_package

    - name: Install the files
      ansible.builtin.import_tasks: copy_files.yml

    - name: Remove what an interrupted reload has kept
      ansible.builtin.file:
        path: "{{ quorate_previous }}"
        state: absent
      diff: false

    - name: Create the directory for the settings of both units
      ansible.builtin.file:
        path: /etc/systemd/system/quorate-.service.d
        state: directory
        mode: "0755"

    - name: Set the user of both units
      ansible.builtin.template:
        src: user.conf.j2
        dest: /etc/systemd/system/quorate-.service.d/user.conf
        mode: "0644"

    - name: Start the watchdog and the agent
      ansible.builtin.systemd:
        name: "{{ item }}"
        state: started
        enabled: true
        daemon_reload: true
      loop: ["{{ quorate_watchdog }}", "{{ quorate_agent }}"]
