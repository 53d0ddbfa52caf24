about: >-
  The agent stopped its primary because a fencing layer was missing. The lease and the history give that cause, and not a crash.
given:
  node: pg1
  service: {state: down, since: 0.2s ago}
  outcomes:
    StopService: {ended: 0.1s ago, command: {cause: a required fencing layer is not available}}
    FenceService: {ended: 0s ago}
expect:
  situation: crashed
  rules: [release-lease]
  commands:
    - VacateLease:
        record.cause: its service was stopped (a required fencing layer is not available)
