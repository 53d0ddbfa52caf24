about: A forced takeover of more than an hour ago no longer counts, and is removed from the record, as long as the limit was not reached.
given:
  node: pg1
  lease: {forced_epochs: [5, 6]}
  forced: {5: 3601s ago, 6: 3500s ago}
expect: {situation: leading, rules: [renew], commands: [{RenewLease: {record.forced_epochs: [6]}}]}
