about: Changes that would lock out only other nodes are undone or refused, and h1 keeps serving.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 30s}}
steps:
  - wait: 1s
    host: h1
    shell: |
      # The rules in quorate.yaml are all that admits h2, and are then removed.
      cp "$QUORATE_CONFIG" "$LAB/original.yaml"
      sed -i 's|^    postgres:$|&\n      pg_hba: [host all plain 198.51.100.0/24 md5]|' "$QUORATE_CONFIG"
      quorate config reload | tee /dev/stderr | grep 'main: new logins work from h2, h3'
      hba=$(sql "SHOW hba_file")
      sed -i 's|^# quorate: end$|&\nhost all all 192.0.2.12/32 reject|' "$hba"
      cp "$hba" "$LAB/working.hba"
      cp "$LAB/original.yaml" "$QUORATE_CONFIG"
      if quorate config reload > "$LAB/said" 2>&1; then cat "$LAB/said"; false; fi
      tee /dev/stderr < "$LAB/said" | grep 'monitor login from h2'
      cmp "$hba" "$LAB/working.hba"
      sed -i '/192.0.2.12.32 reject/d' "$hba"
      quorate config reload
  - wait: 1s
    host: h2
    shell: |
      # The listen_addresses of h1, as in a block copied from its postgresql.conf.
      cp "$QUORATE_CONFIG" "$LAB/original.yaml"
      sed -i 's|^    postgres:$|&\n      parameters: {listen_addresses: "localhost,192.0.2.11"}|' "$QUORATE_CONFIG"
      if quorate config reload > "$LAB/said" 2>&1; then cat "$LAB/said"; false; fi
      tee /dev/stderr < "$LAB/said" | grep 'lacks 192.0.2.12'
      cp "$LAB/original.yaml" "$QUORATE_CONFIG"
until: 1s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0}
