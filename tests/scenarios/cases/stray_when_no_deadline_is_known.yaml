about: >-
  A restarted agent finds its own lease and a writable service, but the watchdog has no deadline. The lease may have expired long ago, so
  the service is fenced.
given: {node: pg1, held_lease: {sent: unknown}, fences: {armed: none}}
expect: {situation: stray_primary, rules: [renew, fence-without-lease], commands: [RenewLease, FenceService]}
