about: The other site's coordinator has a newer lease. A leader yields to it only when that site has a primary.
given:
  node: pg1
  active_at: 0.3s ago
  group: {sites: {active: east}}
  standby_site: {lease: {holder: pg3, epoch: 1800000000}, members: {pg3: {state: standby}}}
expect: {situation: leading, commands: []}
then:
  - at: 0s
    given: {standby_site: {members: {pg3: {state: primary}}}}
    expect: {rules: [follow-site], commands: [{MoveToSite: {site: west}}]}
