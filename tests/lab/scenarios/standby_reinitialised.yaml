about: A standby is reinitialised manually, as docs/operations.md describes. Clients keep writing, and no acknowledged row is lost (sync).
start: {leader: h1}
group: {durability: sync}
steps:
  - {at: 1s, fault: quorate_down, host: h3}
  - {at: 2s, host: h3, shell: "cd /tmp; $AS_POSTGRES pg_ctl -D $DATA -m fast -w stop || true; mv $DATA $DATA.old"}
  - {at: 3s, fault: quorate_up, host: h3}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
