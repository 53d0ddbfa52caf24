about: A lease key that this version cannot read counts as a change of the lease, never as a free lease.
given: {lease: {key: unreadable}, service: {stopped_for_epoch: 7, upstream: none}, votes: {pg2: down, pg3: down}}
expect: {situation: unreadable, rules: [], commands: []}
