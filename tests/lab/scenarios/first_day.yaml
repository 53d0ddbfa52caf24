about: >-
  Follows docs/install.md and docs/operations.md under a write load. A running primary is adopted, maintained and upgraded, and finally
  quorate is removed (sync).
start: {leader: h1, quorate: false}
before:
  - host: [h1, h2, h3]                                 # settings in conf.d, and separate secrets on each host
    shell: |
      cp -a $LAB/secrets $LAB/$QUORATE_NODE/; sed -i "s#$LAB/secrets#$LAB/$QUORATE_NODE/secrets#" $QUORATE_CONFIG
      cd $(dirname $CONF); mkdir conf.d; echo "include_dir = 'conf.d'" >> $CONF; echo "max_connections = 210" > conf.d/team.conf
      sed -i 's/^host  replication replicator/host  replication streamer/' pg_hba.conf
  - host: h1                                           # an ordinary primary, with an unlogged table and a slot for pg_receivewal
    shell: |
      rm $DATA/standby.signal
      $AS_POSTGRES pg_ctl -D $DATA -o "-c config_file=$CONF" -l $DATA.by_hand.log -w start > /dev/null
      psql -qc "DROP OWNED BY quorate_rewind" -c "DROP ROLE quorate, replicator, quorate_rewind" -c "CREATE ROLE streamer LOGIN REPLICATION PASSWORD 'mine'"
      psql -qc "CREATE TABLE orders AS SELECT generate_series(1, 100000) AS id" -c "CREATE UNLOGGED TABLE sessions AS SELECT generate_series(1, 1000) AS id"
      psql -Xqc "SELECT pg_create_physical_replication_slot('archive', true)" > /dev/null
  - host: h2                                           # its standby, which uses a replication slot
    shell: |
      rm -r $DATA
      PGPASSWORD=mine $AS_POSTGRES pg_basebackup -d "host=192.0.2.11 user=streamer" -D $DATA -R -C -S standby2 -c fast
      $AS_POSTGRES pg_ctl -D $DATA -o "-c config_file=$CONF" -l $DATA.by_hand.log -w start > /dev/null
  - host: h3                                           # has no data yet, and runs the WAL archive
    shell: |
      rm -r $DATA
      mkdir $LAB/archive; chmod 777 $LAB/archive
      PGPASSWORD=mine setsid $AS_POSTGRES pg_receivewal -S archive -D $LAB/archive --synchronous \
        -d "host=192.0.2.11,192.0.2.12,192.0.2.13 user=streamer target_session_attrs=read-write" > $LAB/archive.log 2>&1 < /dev/null &
steps:
  - at: 1s
    phase: adoption
    host: h1
    shell: |
      cd $LAB/h1/secrets
      psql -qc "CREATE ROLE quorate LOGIN PASSWORD '$(cat quorate)' IN ROLE pg_monitor" \
        -c "CREATE ROLE replicator LOGIN REPLICATION PASSWORD '$(cat replicator)'" \
        -c "CREATE ROLE quorate_rewind LOGIN PASSWORD '$(cat quorate_rewind)'" \
        -c "GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
            pg_read_binary_file(text, bigint, bigint, boolean) TO quorate_rewind"
  - at: 1s
    host: [h1, h2, h3]
    shell: |
      echo "host replication replicator 192.0.2.0/24 scram-sha-256" >> $(dirname $CONF)/pg_hba.conf
      test ! -e $DATA || psql -Xqc "SELECT pg_reload_conf()" > /dev/null
      quorate config check --node $QUORATE_NODE $QUORATE_CONFIG
  - {at: 1s, fault: quorate_up, host: h1}
  - {at: 1s, fault: quorate_up, host: [h2, h3]}
  - after: whole
    host: h1
    shell: |
      psql -Xqc "SELECT pg_drop_replication_slot('standby2')" > /dev/null
      test $(psql -XAtc 'SELECT count(*) FROM sessions') = 1000
      until test $(psql -XAtc "SELECT active FROM pg_replication_slots WHERE slot_name = 'archive'") = t; do sleep 0.5; done
  - {at: 1s, host: [h2, h3], shell: "eventually prints 0 sql \"SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'standby2'\""}
  - {at: 1s, phase: failover, fault: kill_service, host: h1}
  - after: takeover                                    # the archive reconnects, and shows how much WAL it has
    host: leader
    shell: eventually prints t sql "SELECT active AND restart_lsn >= '$(sql 'SELECT pg_current_wal_flush_lsn()')' FROM pg_replication_slots WHERE slot_name = 'archive'"
  - {after: whole, phase: switchover, host: h1, shell: "quorate switchover main --reason 'kernel update' --yes"}
  - {after: whole, phase: restart for a setting, host: [h1, h2, h3], shell: "sed -i s/210/250/ $(dirname $CONF)/conf.d/team.conf"}
  - {at: 1s, host: h1, shell: "for member in h1 h2 h3; do quorate restart main $member --reason max_connections --yes; done"}
  - {after: whole, host: [h1, h2, h3], shell: "test $(psql -XAtc 'SHOW max_connections') = 250"}
  - at: 1s
    phase: all passwords, tokens and keys renewed
    host: leader
    shell: |
      cd $LAB; mkdir new
      for secret in quorate replicator quorate_rewind operator peer; do openssl rand -hex 32 > new/$secret; done
      for role in quorate replicator quorate_rewind; do psql -qc "ALTER ROLE $role PASSWORD '$(cat new/$role)'"; done
  - at: 1s
    host: [h1, h2, h3]
    shell: |
      sleep 1; cd $LAB/$QUORATE_NODE/secrets; cp $LAB/new/* .
      echo "tokens: [{name: anna, roles: [operator], token: $(cat operator)}]" > tokens.yaml
  - at: 1s
    host: h1
    shell: |
      sleep 2; ! quorate pause main --reason "the old token"
      cp $LAB/new/operator $QUORATE_TOKEN_FILE
  - at: 1s
    phase: a member leaves
    host: [h1, h2]
    shell: |
      cp $QUORATE_CONFIG $QUORATE_CONFIG.with-h3
      python -c "import sys, yaml; tree = yaml.safe_load(open(sys.argv[1])); del tree['groups']['main']['members']['h3']; yaml.safe_dump(tree, open(sys.argv[1], 'w'))" $QUORATE_CONFIG
      pkill -HUP -f '[a]gent agent --config'
      sleep 4
  - {at: 1s, fault: quorate_down, host: h3}
  - {at: 1s, host: h3, shell: "quorate leave main; $AS_POSTGRES pg_ctl -D $DATA -m fast -w stop > /dev/null; rm -r $DATA"}
  - after: whole
    phase: a member comes
    host: [h1, h2]
    shell: |
      mv $QUORATE_CONFIG.with-h3 $QUORATE_CONFIG
      pkill -HUP -f '[a]gent agent --config'
      sleep 4
  - {at: 1s, fault: quorate_up, host: h3}
  - {after: whole, phase: quorate upgraded, host: h1, shell: "quorate pause main --reason upgrade --yes"}
  - {at: 1s, host: [standby, leader], shell: "pkill -TERM -f '[a]gent agent --config'; pkill -TERM -f '[a]gent watchdog'; sleep 3"}
  - {at: 1s, host: h1, shell: "quorate resume main --reason upgraded"}
  - {after: whole, phase: quorate leaves, host: h1, shell: "quorate status; quorate pause main --reason bye --yes"}
  - {at: 1s, ends_reports: true, fault: quorate_down, host: [h1, h2, h3]}
  - {at: 1s, host: [h1, h2, h3], shell: "quorate leave main; test -z \"$(psql -XAtc 'SHOW synchronous_standby_names')\""}
  - {after: whole, host: h3, shell: "! grep removed $LAB/archive.log; ls $LAB/archive | tail -1"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
planned: true
