about: >-
  The leader's session has ended, which unlocked the key. Before its deadline, the leader locks the key again over the record that it wrote.
given: {node: pg1, held_lease: {sent: 1.2s ago}, lease: {locked_by: none}, session: s-new}
expect:
  situation: leading
  rules: [renew]
  commands: [{RenewLease: {relock_entry.index: 900}}]
