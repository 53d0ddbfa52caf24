about: >-
  The other agents of a paused group restart while the coordinator is down. They cannot read the lease, and the primary does not contact them.
  They find that it still accepts writes, and do not page.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
steps:
  - {at: 1s, host: h1, shell: quorate pause main --reason x --yes}
  - {wait: 0s, fault: coordinator_down}
  - {wait: 0s, fault: kill_agent, host: [h2, h3]}
  - {wait: 25s, fault: coordinator_up}
  - {wait: 0s, host: h1, shell: eventually quorate resume main}
until: whole
expect: {pages: 0, leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0}
