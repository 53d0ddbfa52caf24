about: >-
  Twenty failovers with continuous archiving (async). Each primary dies with WAL that it has not archived, and one lease holder dies
  before it promotes. A restore to `latest` from the first backup then has every row that the last primary has.
start: {leader: h1}
group: {durability: async, on_diverged: rejoin, max_lag: 64MiB}
before:
  - host: [h1, h2, h3]
    shell: |
      install -d -o $(stat -c %u $DATA) $LAB/wal $LAB/restore
      echo "archive_mode = on" >> $CONF
      echo "archive_command = 'sleep 0.3; test ! -f $LAB/wal/%f && cp %p $LAB/wal/part.%f && mv $LAB/wal/part.%f $LAB/wal/%f'" >> $CONF
      echo "restore_command = 'cp $LAB/wal/%f %p 2> /dev/null'" >> $CONF
      cat > $LAB/write <<'SCRIPT'
      # First let the last failover's gap close. Failovers that outrun the archiver end in QuorateArchiveGap instead.
      current=$(psql -XAtc "SELECT div(pg_current_wal_lsn() - '0/0', 1024 * 1024)")
      for n in $(seq $(cat $LAB/verified 2> /dev/null || echo $current) $((current - 1))); do
        until ls $LAB/wal/0*$(printf %016X $n) > /dev/null 2>&1; do sleep 0.1; done
      done
      echo $current > $LAB/verified
      for n in 1 2 3; do psql -Xq -c "INSERT INTO marks DEFAULT VALUES" -c "SELECT pg_switch_wal()" > /dev/null; done
      SCRIPT
      echo "python -m tests.lab.coordinators.client quorate/main/lease | grep -o '\"holder\":\"h.'" > $LAB/holder
steps:
  - at: 1s
    host: h1
    shell: cd /; psql -Xqc "CREATE TABLE marks (n serial)"; $AS_POSTGRES pg_basebackup -D $LAB/restore/data -c fast
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, fault: kill_agent_during, host: standby, during: PromoteService/set_sync_names}
  - at: 1s
    host: leader
    shell: |
      old=$(sh $LAB/holder); kill -KILL $(head -1 $DATA/postmaster.pid); while test $(sh $LAB/holder) = $old; do sleep 0.05; done; sleep 0.3
  - {at: 1s, fault: host_down, host: leader}
  - {after: takeover, fault: heal}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - {after: whole, host: leader, shell: "sh $LAB/write"}
  - {at: 1s, fault: kill_service, host: leader}
  - after: whole
    host: leader
    shell: |
      sh $LAB/write; psql -XAtc "SELECT count(*) FROM marks" > $LAB/rows
      while ls $DATA/pg_wal/archive_status | grep -q ready; do sleep 0.5; done
      grep -l '^# quorate' $LAB/wal/*.history  # the timeline number that was skipped
  - at: 1s
    host: leader
    shell: |
      cd /; copy=$LAB/restore/data; rm $copy/standby.signal
      $AS_POSTGRES touch $copy/recovery.signal $copy/postgresql.conf $copy/pg_ident.conf $copy/pg_hba.conf
      grep -E '^(restore_command|max_|dynamic_|fsync)' $CONF > $copy/postgresql.conf
      printf "listen_addresses = ''\nunix_socket_directories = '$LAB/restore'\n" > $copy/postgresql.auto.conf
      echo "local all all trust" > $copy/pg_hba.conf
      $AS_POSTGRES pg_ctl -D $copy -l $copy/log -w start > /dev/null
      ask() { psql -h $LAB/restore -XAtc "$1"; }
      until test "$(ask 'SELECT pg_is_in_recovery()')" = f; do sleep 0.5; done
      echo "restored $(ask 'SELECT count(*) FROM marks') of $(cat $LAB/rows) rows, $(ls $LAB/wal | grep -c history) timelines"
      test $(ask 'SELECT count(*) FROM marks') = $(cat $LAB/rows)
      $AS_POSTGRES pg_ctl -D $copy -m immediate stop > /dev/null
until: whole
expect: {writable_overlap_s_max: 0, all_streaming: true}
