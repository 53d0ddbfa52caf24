about: A library is missing on every member, which none has noticed before the switchover. That is a warning, and refuses nothing.
start: {leader: h1}
steps:
  - at: 1s
    host: h1
    shell: |
      eventually prints True status "readiness['is_ready']"
      sql "CREATE ROLE unused; ALTER ROLE unused SET session_preload_libraries = 'absent'"
      quorate switchover main --yes
      eventually prints "h1 h2 h3" status "' '.join(sorted(f['node'] for f in findings if f['subject'] == 'library absent' and f['state'] == 'failed'))"
      prints good status "verdict['level']"
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
