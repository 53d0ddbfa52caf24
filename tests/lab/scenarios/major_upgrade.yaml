about: A major upgrade as docs/upgrade.md describes it, here by pg_upgrade to a new cluster of the same version. No acknowledged row is lost (sync).
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}}
steps:
  - {at: 1s, host: h1, shell: "quorate pause main --reason upgrade --yes"}
  - {at: 1s, fault: quorate_down, host: [h1, h2, h3]}
  - {at: 1s, host: [h1, h2, h3], shell: "eventually prints '' pgrep -f '[-]m agent (agent|watchdog)'"}
  - at: 1s
    host: h1
    shell: |
      cd /tmp
      psql -qc "CREATE DATABASE template0 TEMPLATE template1 IS_TEMPLATE true ALLOW_CONNECTIONS false"  # the lab's template lacks it
      $AS_POSTGRES initdb --wal-segsize=1 -D $DATA.new -U postgres -k -E UTF8 --locale=C > /dev/null
      $AS_POSTGRES pg_ctl -D $DATA -m fast -w stop > /dev/null
      install -d -o $(stat -c %u $DATA) $LAB/upgrade; cd $LAB/upgrade
      $AS_POSTGRES pg_upgrade -U postgres -b $(dirname $(readlink -f $(which pg_ctl))) -B $(dirname $(readlink -f $(which pg_ctl))) -d $DATA -D $DATA.new -s /tmp > $LAB/said || { tail -30 $LAB/said; exit 1; }
      mv $DATA $DATA.old; mv $DATA.new $DATA
  - {at: 1s, host: h2, shell: "$AS_POSTGRES pg_ctl -D $DATA -m fast -w stop > /dev/null; rm -r $DATA"}
  - {at: 1s, fault: quorate_up, host: [h1, h2, h3]}
  - {at: 1s, host: h1, shell: "obey 'quorate recover main --to h1 --restored' --accept-data-loss"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
