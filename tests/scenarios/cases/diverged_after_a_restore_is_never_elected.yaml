about: >-
  The member with the restored data dies. A standby with the data from before the restore is not elected, because that would undo it.
given:
  lease: {moved: 6s ago, overrides: [{copy_all: true, timeline: 4}]}
  observation: {writable: false}
  votes: {pg2: down, pg3: down}
  service: {upstream: none, stopped_for_epoch: 7}
  members: {pg1: {heard: 6s ago}, pg3: {diverged: true, upstream: none, stopped_for_epoch: 7}}
expect: {situation: expired, never: [TakeLease]}
