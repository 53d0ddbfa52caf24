about: >-
  Two of three hosts are lost, the leader among them. The survivor gets a new, empty coordinator and is recovered. Later the two return with
  their old coordinator, which has a quorum, and their old configuration. There is never a second primary, and they rejoin once
  reconfigured.
start: {leader: h1}
steps:
  - {at: 0s, host: h1, shell: "sql 'CREATE TABLE orders AS SELECT generate_series(1, 10) AS n'"}
  - {at: 0s, host: h2, shell: "eventually prints 10 sql 'SELECT count(*) FROM orders'"}
  - {at: 0s, fault: host_down, host: [h1, h3]}
  - {at: 0s, fault: coordinator_replace, host: h2}
  - {at: 0s, host: h2, shell: "use_only_server 192.0.2.12"}
  - {at: 0s, fault: kill_agent, host: h2}
  - {at: 40s, host: h2, shell: "obey 'quorate recover main --to h2 --assume-down h1,h3' --accept-data-loss"}
  - {at: 40s, host: h2, shell: "sql 'INSERT INTO orders VALUES (0)'"}
  - {at: 40s, phase: returned, fault: host_up, host: [h1, h3]}
  - at: 40s
    host: h1
    shell: |
      eventually key lab/quorum 1
      sleep 20  # time for a second primary to appear
      quorate status --node h1
  - {at: 40s, host: h2, shell: "prints '11|f' sql 'SELECT count(*), pg_is_in_recovery() FROM orders'"}
  - {at: 40s, host: [h1, h3], shell: "use_only_server 192.0.2.12"}
  - {at: 40s, fault: kill_agent, host: [h1, h3]}
  - {at: 40s, host: h2, shell: "eventually rebuild main; eventually fails_precondition $${COORDINATOR%-*}_tolerance"}  # one server
  - {after: whole, host: [h1, h2, h3], shell: "eventually prints 11 sql 'SELECT count(*) FROM orders'"}
until: whole
expect: {writable_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
