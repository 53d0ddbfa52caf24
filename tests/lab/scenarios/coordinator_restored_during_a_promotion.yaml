about: >-
  This shows a limit in docs/safety.md. The coordinator is restored while the winner of an election is being promoted, and the winner is
  too slow to see it. The loser's delayed takeover then commits, which a script imitates by writing its record. The winner becomes the
  primary of an epoch that the coordinator gives to the loser. The loser is not promoted beside it. If an agent has seen a later renewal
  than the script's record, `recover` gives the lease to the primary. Otherwise an election begins the next epoch.
coordinator: {type: consul}  # etcd is restored by a restart of its servers, which takes longer than the promotion may
start: {leader: h1, coordinator_leader: h1}
group: {lease: {ttl: 20s}}
before:
  - host: [h2, h3]
    shell: echo "recovery_end_command = 'until test -e $LAB/restored; do sleep 0.1; done'" >> $CONF
steps:
  - {at: 1s, fault: coordinator_snapshot}
  - {wait: 0s, fault: kill_service, host: h1}
  - wait: 0s
    host: h1
    shell: |
      has_promoting_winner() { key quorate/main/lease > $LAB/record && json "holder" < $LAB/record | grep 'h[23]' > $LAB/winner; }
      eventually has_promoting_winner
      eventually grep -qs 'selected new timeline' $LAB/$(< $LAB/winner)/pg/*.log
  - {wait: 0s, fault: partition, a: leader, b: [h1, h2, h3]}
  - {wait: 0s, fault: coordinator_restore}
  - wait: 0s
    host: h1
    shell: |
      loser=$(tr 23 32 < $LAB/winner)
      key quorate/main/lease "$(sed -E "s/(\"holder\": ?\")h[23]/\1$loser/" $LAB/record)"
      touch $LAB/restored
      eventually grep -q '"event": "service.promoted"' $LAB/$(< $LAB/winner)/agent.log
      key quorate/main/lease | prints "(2, '$loser')" json "(epoch, holder)"
  - {wait: 0s, fault: heal}
  - wait: 6s  # the server that returns makes the coordinator elect again, which would outdate the advice
    host: h1
    shell: |
      is_settled() { prints True status "epoch > 2" || key quorate/main/lease | prints $(< $LAB/winner) json holder; }
      recover_if_advised() { if advises 'quorate recover *'; then obey "$ADVICE" --accept-data-loss || exit; fi; is_settled; }
      eventually recover_if_advised
      eventually rebuild main
until: whole
expect: {writable_overlap_s_max: 0}
