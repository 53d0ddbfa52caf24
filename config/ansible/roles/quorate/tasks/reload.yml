---
- name: Reload {{ quorate_turn }}
  when: inventory_hostname == quorate_turn
  block:
    - name: Keep the present files and the state of the groups
      ansible.builtin.shell: |
        set -eu
        rm -rf {{ quorate_previous }}
        install -d -m 700 {{ quorate_previous }}
        cd {{ quorate_previous }}
        cp -aT /etc/quorate/. etc
        cat > incomplete
        mv incomplete groups.json
      args:
        stdin: "{{ quorate_groups_before | to_json }}"
        creates: "{{ quorate_previous }}/groups.json"

    - name: Apply the new files, or else put the previous ones back
      block:
        - name: Install the files
          ansible.builtin.import_tasks: copy_files.yml

        # Unlike systemctl, this prints why the agent refuses a file.
        - name: Reload the agent
          ansible.builtin.command:
            argv: [quorate, config, reload, --node, "{{ quorate_node }}"]
          changed_when: true

        - name: Compare the groups
          ansible.builtin.import_tasks: compare_groups.yml
      rescue:
        - name: Put the previous files back
          ansible.builtin.shell: >-
            cp -aT {{ quorate_previous }}/etc /etc/quorate/. && quorate config reload --node {{ quorate_node | quote }}
            && rm -r {{ quorate_previous }}
          changed_when: true

        - name: Stop
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} has its previous files again, because of the error above. No further host was changed."

    - name: Remove the copy of the previous files
      ansible.builtin.file:
        path: "{{ quorate_previous }}"
        state: absent
      diff: false
