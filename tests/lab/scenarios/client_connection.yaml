about: >-
  A switchover is done when the application's connection has reached the new primary, and is refused if that would fail on the successor.
  A witness that is not admitted raises no alarm.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group:
  vip: 192.0.2.100/24
  client:
    dsn: host=192.0.2.100 user=plain dbname=template1 target_session_attrs=read-write
    query: SELECT current_setting('shop.region')::int
before:
  - host: [h1, h2]
    shell: |
      echo "shop.region = 1" >> "$CONF"
      sed -i '1i host template1 plain 192.0.2.13/32 reject' "$(dirname "$CONF")/pg_hba.conf"
steps:
  - at: 1s
    host: h3
    shell: |
      eventually prints "good h2 True" status "'%s %s %s' % (verdict['level'], readiness['candidate'], readiness['includes_client'])"
      timed quorate switchover main --yes
      prints "h2 True" status "'%s %s' % (leader, client_reaches_primary)"
  - after: whole
    host: h1
    shell: |
      eventually prints "good h1 True" status "'%s %s %s' % (verdict['level'], readiness['candidate'], readiness['includes_client'])"
      quorate status
      no_precondition_has_failed
      sed -i /shop.region/d "$CONF"
      sql "SELECT pg_reload_conf()"
      refused quorate switchover main --yes
      fails_precondition client_connection
      prints False status "readiness['is_ready']"
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
may_page: A script locks the application out.
