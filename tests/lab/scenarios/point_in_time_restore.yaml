about: >-
  A table is dropped, and a backup is restored to the moment before (sync). After `recover --restored` the leader has the table, and the
  other members keep their data until `reinit`. One of them has no space for a second copy. A later failover keeps the table.
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
before:
  - host: [h1, h2, h3]
    shell: |
      install -d -o $(stat -c %u $DATA) $LAB/archive $LAB/backups
      echo "archive_mode = on" >> $CONF
      echo "archive_command = 'cp %p $LAB/archive/.%f && mv $LAB/archive/.%f $LAB/archive/%f'" >> $CONF
      echo "restore_command = 'cp $LAB/archive/%f %p 2> /dev/null'" >> $CONF
steps:
  - at: 0s
    host: h1
    shell: |
      cd /; restore=$LAB/backups/restore
      $AS_POSTGRES pg_basebackup -D $restore -c fast
      sql "CREATE TABLE orders AS SELECT generate_series(1, 100) AS n"
      sql "SELECT pg_create_restore_point('intact')"
      sql "DROP TABLE orders; CREATE TABLE later AS SELECT 7 AS n"
      eventually test -e $LAB/archive/$(sql "SELECT pg_walfile_name(pg_switch_wal())")
      quorate pause main --reason restore --yes

      $AS_POSTGRES touch $restore/recovery.signal
      rm -f $restore/standby.signal
      $AS_POSTGRES pg_ctl -D $restore -l $LAB/backups/log -w start -o "-c config_file=$CONF -c data_directory=$restore -p 5433 \
        -c archive_mode=off -c recovery_target_name=intact -c recovery_target_action=promote"
      PGPORT=5433 eventually prints '100|f' sql "SELECT count(*), pg_is_in_recovery() FROM orders"
      $AS_POSTGRES pg_ctl -D $restore -w stop

      $AS_POSTGRES pg_ctl -D $DATA -w stop
      rm -r $DATA; mv $restore $DATA
      eventually advises 'quorate recover main --to h1 --restored'
      refused $ADVICE --yes
      obey "$ADVICE" --accept-data-loss
      sql "INSERT INTO orders VALUES (0)"
  - {at: 0s, host: [h2, h3], shell: "eventually prints '7|' sql \"SELECT n, to_regclass('orders') FROM later\""}
  - {at: 0s, host: h2, shell: "obey 'quorate reinit main h2' --accept-data-loss"}
  - {at: 0s, fault: disk_full, host: h3, of: data}
  - at: 0s
    host: h3
    shell: |
      truncate -s -262M $DATA/../.ballast  # a copy needs 256 MiB more than the data
      deletes_first() { quorate reinit main h3 --dry-run --output json | json "plan['steps'][0]" | grep ^Delete; }
      eventually deletes_first
      prints 7 sql "SELECT n FROM later"
      obey 'quorate reinit main h3' --accept-data-loss
  - {after: whole, fault: host_down, host: h1}
  - {after: takeover, fault: host_up, host: h1}
  - {after: whole, host: [h1, h2, h3], shell: "prints '101|' sql \"SELECT count(*), to_regclass('later') FROM orders\""}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A point-in-time restore stops the group, as docs/restore.md says.
