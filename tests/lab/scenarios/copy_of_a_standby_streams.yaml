about: >-
  A copy of a standby's data is started elsewhere, and streams under that standby's name while it is down. Then the leader dies. No
  acknowledged write is lost (sync).
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - at: 1s
    host: h3
    shell: |
      rm -rf /tmp/copy
      $AS_POSTGRES pg_basebackup -d "host=192.0.2.12 user=replicator password=replicator-pw" -D /tmp/copy -X stream -c fast
  - {at: 8s, fault: host_down, host: h2}
  - at: 9s
    host: h3
    shell: |
      cd /tmp/copy
      printf "port=5555\nmax_connections=200\nunix_socket_directories='/tmp'\n" > postgresql.conf
      echo "local all all trust" > pg_hba.conf; : > pg_ident.conf
      echo "*:*:*:replicator:replicator-pw" > my.pgpass; chmod 600 my.pgpass
      sed -i "s#passfile=[^ ']*#passfile=/tmp/copy/my.pgpass#" postgresql.auto.conf
      touch standby.signal; chown --reference=PG_VERSION my.pgpass standby.signal postgresql.conf pg_hba.conf pg_ident.conf postgresql.auto.conf
      $AS_POSTGRES pg_ctl -D /tmp/copy -l /tmp/copy/log -w -t 15 start
  - {at: 20s, host: h1, shell: "quorate status | tee /dev/stderr | grep 'not a member'"}
  - {at: 22s, fault: host_down, host: h1}
  - {at: 23s, fault: host_up, host: h2}
  - {at: 33s, fault: host_up, host: h1}
  - {at: 50s, host: h3, shell: "$AS_POSTGRES pg_ctl -D /tmp/copy -m immediate stop; rm -rf /tmp/copy"}
until: 51s
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0}
