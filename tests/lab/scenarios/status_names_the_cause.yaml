about: >-
  The primary becomes read-only by default, gets a logical slot, and then a standby cannot start (async). The status on a third node names each
  cause, and nothing fails over.
start: {leader: h1}
group: {durability: async}
settings: {wal_level: logical}
before:
  - host: h3
    shell: |
      cat > $LAB/shown <<'END'
      until (quorate $1 || true) | tr -s ' \n' ' ' | grep -c "$2"; do sleep 0.5; done
      END
steps:
  - {at: 1s, host: h1, shell: "psql -Xqc 'ALTER SYSTEM SET default_transaction_read_only = on' -c 'SELECT pg_reload_conf()'"}
  - {at: 1s, host: h3, shell: "bash $LAB/shown 'status --check' 'WRITE OUTAGE.*default_transaction_read_only'; bash $LAB/shown 'explain main' read_only"}
  - {at: 1s, host: h1, shell: "psql -Xqc 'ALTER SYSTEM RESET default_transaction_read_only' -c 'SELECT pg_reload_conf()'"}
  - {at: 1s, after: whole, host: h1, shell: "psql -Xqc \"SELECT pg_create_logical_replication_slot('orders', 'pgoutput')\""}
  - {at: 1s, host: h3, shell: "bash $LAB/shown 'explain main' 'slot orders is lost if h2 or h3'"}
  - {at: 1s, host: h2, shell: "echo \"shared_preload_libraries = 'not_installed'\" >> $CONF"}
  - {at: 1s, fault: kill_service, host: h2}
  - {at: 1s, host: h3, shell: "bash $LAB/shown status 'last error on h2: .*not_installed'; bash $LAB/shown 'explain main' 'h2: .*not_installed'; quorate status"}
  - {at: 1s, host: h2, shell: "sed -i /not_installed/d $CONF"}
  - {at: 1s, after: whole, host: h3, shell: "until quorate status --check; do sleep 0.5; done; test $(quorate status | grep -c 'last error') = 0"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
