# yaml-language-server: $schema=schema.json
# Every key of quorate.yaml, with its default where it has one. One file, the same on every node. `quorate config check FILE` judges it.
#
# Durations need a unit (500ms, 5s, 2m, 1h), sizes too (64kB, 16MiB, 1GiB). Where text is wanted, it is what you write: NO, 12:30 and 0755, too.
# ${NAME} and ${NAME:-default} are environment variables ("${NAME}" between braces), $$ is a dollar sign. A key without `#` in
# front is in force here; `#key:` (no blank) is an alternative, or a key that has no default. An unknown key is an error.

state_dir: /var/lib/quorate            # each node keeps what it must remember in a folder of its own name below this

coordination:                          # where the nodes meet: exactly one of the two
  local:                               # a file on this one host: for a demo, a test, one machine with several instances
    path: /var/lib/quorate/coordination.sqlite   # not on a network file system
  #consul:                             # for several hosts: an agent on each, and (best) a server on three of them
    #url: http://127.0.0.1:8500        # or a list: of it, the next one is asked when one does not answer
    #token: secret                     # better: token_file
    #token_file: /etc/quorate/consul.token   # read again when it changes; its rights: config/consul/policy.hcl
    #prefix: quorate                   # folder of all keys
    #ca_file: /etc/quorate/tls/consul-ca.pem   # for https: who may vouch for a server; the system's authorities without it
    #cert: /etc/quorate/tls/consul-client.pem  # for https: what to show to a server that asks for it
    #key: /etc/quorate/tls/consul-client.key
    #tls_server_name: server.dc1.consul   # for https: what the servers' certificates name (Consul's own do so); their addresses without it

api:                                   # the agents' HTTP edge; the addresses stand with the nodes
  private: false                       # true: ask for a token on /livez, /readyz, /groups and /metrics, too
  #tokens_file: /etc/quorate/tokens.yaml   # tokens and their roles, for writes, and for reads that do not come over loopback
  #peer_key_file: /etc/quorate/peer.key    # shared key by which agents know one another, for failsafe: `openssl rand -hex 32`, on all nodes;
                                       # to change it, write another one on one node after the other within an hour, and restart nobody
  #tls:                                # plain HTTP without it
    #cert: /etc/quorate/tls/cert.pem
    #key: /etc/quorate/tls/key.pem
    #client_ca: /etc/quorate/tls/ca.pem    # clients must show a certificate of this authority

nodes:                                 # every agent; a node's own name: --node, else QUORATE_NODE, else the host name
  pg1:
    address: 127.0.0.1                 # by which the other nodes reach this node's services; with several hosts each needs its own
    api: 127.0.0.1:8480                # HOST:PORT by which the others reach this agent; it listens there
    #listen: 0.0.0.0:8480              # in a container: where it listens instead
    #site: dfw                         # where it stands, for people
    #watchdog:                         # a device that resets the machine when this node's watchdog does not feed it: the last fence
      #device: /dev/watchdog           # the watchdog's user must be able to open it; one node a machine
      #timeout: 3s                     # whole seconds; longer than ttl + fence_budget - renew it comes too late
  pg2: {api: 127.0.0.1:8481}
  edge1: {api: 127.0.0.1:8482}

defaults:                              # what a check has when it does not say
  every: 5s                            # interval
  timeout: 2s                          # deadline of one run
  rise: 2                              # healthy runs in a row until it counts as healthy again
  fall: 3                              # unhealthy runs in a row until it counts as unhealthy

checks:                                # the check catalogue: name, type, the keys that every check has, and those of its type
  gateway:
    type: tcp                          # the kind (docs/checks.md), or a plugin's
    address: 127.0.0.1:443             # tcp: HOST:PORT that must take a connection
    level: liveness                    # how deep it asks: liveness, readiness or deep, as far as its kind can
    #on: [pg1, pg2]                    # the nodes that run it; all without it
    #every: 1s                         # these four as in defaults
    #timeout: 500ms
    #rise: 1
    #fall: 1
    requires: []                       # checks without which this one cannot tell: while one is unhealthy it is unknown
  # written:begin checks
  runners:
    type: cloudspace                   # a Kubernetes cluster with its node pools in one region (docs/cloudspaces.md)
    level: readiness
    cloudspace: runners-east           # its name, as its provider knows it
    region: us-east-1                  # a provider that names another region is believed
    kubeconfig: /etc/quorate/runners-east.kubeconfig   # without it and url: the service account of the agent's own pod
    #context: runners-east             # without it: the current one
    #url: https://192.0.2.50:6443      # in place of a kubeconfig, with these
    #token: secret                     # better: token_file
    #token_file: /etc/quorate/runners-east.token
    #ca: /etc/quorate/runners-east.ca.pem   # as for http
    verify: true                       # false only with url
    provider:                          # who runs it, and what its pools should have
      type: kubernetes                 # nobody to ask; or spot or exec
      #pool_label: example.test/pool   # the label of a node that names its pool; without it those that the big providers use
      pools:
        runners: {min: 4, max: 25}     # or {nodes: 4}; of other pools as many nodes are wanted as there are
    #provider:                         # Rackspace Spot
      #type: spot
      #ask_every: 30s                  # how often it is asked at most
      #organisation: example-org
      #token_file: /etc/quorate/spot.token   # the refresh token of its console
      #pools: {runners: 3f6d1c1e-0b52-4c39-9a57-6c1f0e5a7b01}   # names of your own for its pools
      #api_url: https://spot.rackspace.com
      #login_url: https://login.spot.rackspace.com   # where the refresh token is exchanged, as this public client:
      #client_id: mwG3lUMV8KyeMqHe4fJ5Bb3nM1vBvRNa
      #notices_file: /var/lib/spot/notices   # where your webhook puts what it sends before it takes a server back
    #provider:                         # a command of your own, which prints JSON
      #type: exec
      #command: [/usr/local/bin/runners-facts, --region, us-east]
      #env: {PROFILE: ops}             # beside PATH, HOME, the language and the time zone
      #pool_label: example.test/pool
    #service_url: https://east.runners.example.test/healthz   # what clients ask there: while it answers, a silent cluster API is degraded
    service_status: [2xx, 3xx]         # by which it is well
    pods_wait: 5m                      # how long a pod may be without a node before new pods count as not started
    building_takes: 30m                # how long a new cloudspace, server or node may take
    warn_before_expiry: 12h            # deep: how long before their end credentials are degraded that nobody renews
    every: 15s
    timeout: 5s
  consul:
    type: consul
    level: deep
    url: http://127.0.0.1:8500         # one server; a check for each, so that the one that is cut off shows
    #token: secret                     # better: token_file; deep needs operator:read, agent:read and key:read for read_key
    #token_file: /etc/quorate/consul-check.token
    #peers: 3                          # readiness: how many servers there should be
    read_key: quorate/check            # deep: read through the leader; it need not exist
    slow_after: 500ms                  # deep: a read that takes longer is degraded
    slow_raft: false                   # deep: whether raft_multiplier may be as slow as Consul's default (5)
    #ca: /etc/quorate/tls/ca.pem       # as for http
    verify: true
    #cert: /etc/quorate/tls/client.pem # certificate to show, where the server asks for one
    #key: /etc/quorate/tls/client.key
  db-name:
    type: dns                            # needs the Python package dnspython: pip install 'quorate[dns]'
    name: db.example.test
    expect: [192.0.2.10]                 # the addresses that it should have; without them any will do
    #server: 192.0.2.53                  # without it: the name servers that this host uses
    slow_after: 500ms                    # an answer that takes longer is degraded
  shop-container:
    type: docker                       # a container: it runs; readiness: its own health check passes; deep: no restarts, the right image
    container: shop
    host: unix:///var/run/docker.sock  # or tcp://HOST:PORT
    #image: shop:2                     # deep: what it should be made of, as `docker ps` shows it
  disk:
    type: exec                         # a command of yours, such as a monitoring plugin: 0 healthy, 1 degraded, 2 unhealthy, 3 unknown
    command: [/usr/lib/nagios/plugins/check_disk, -w, 15%, -c, 5%, -p, /var/lib/postgresql]
    #env: {LC_MESSAGES: C}             # beside PATH, HOME, the language and the time zone
    every: 1m
  web:
    type: http
    url: http://127.0.0.1:8080/health  # what is asked; no login in it
    method: GET                        # GET, HEAD, OPTIONS or POST
    expect_status: [2xx]               # codes or classes that are well
    #expect_text: ok                   # must be somewhere in the first MiB of the body
    #headers: {Authorization: "Bearer secret"}   # sent with the request; taken for secrets
    #ca: /etc/quorate/tls/ca.pem       # certificates to trust instead of the system's
    verify: true                       # whether the certificate must be trusted
  pg-lag:
    type: postgres
    level: deep
    on: [pg1, pg2]
    dsn: host=127.0.0.1 port=5432 user=quorate dbname=postgres   # a libpq string of one server; no password
    #password: secret                  # better: password_file
    #password_file: /etc/quorate/monitor.password
    role: any                          # readiness: primary, standby or any
    max_lag: 16MiB                     # deep: a standby further behind is degraded
    slow_after: 5s                     # deep: a query that runs longer is degraded
    requires: [gateway]
  cache:
    type: redis                        # needs the Python package redis: pip install 'quorate[redis]'
    level: deep
    #url: redis://127.0.0.1:6379/0     # or rediss:// for TLS, or unix:///run/redis/redis.sock; instead of host, port, db and tls
    host: 127.0.0.1
    port: 6379
    db: 0
    tls: false
    #user: quorate                     # without it: the default user
    #password: secret                  # better: password_file
    #password_file: /etc/quorate/redis.password
    #ca: /etc/quorate/tls/ca.pem       # as for http
    verify: true
    #cert: /etc/quorate/tls/client.pem # certificate to show, where the server asks for one
    #key: /etc/quorate/tls/client.key  # its private key, if it is not in the same file
    role: any                          # readiness: master, replica or any
    min_replicas: 0                    # readiness: a master with fewer replicas online is degraded
    max_lag: 16MiB                     # deep: a replica further behind is degraded
    silent_after: 15s                  # deep: how long the other end of replication may say nothing
    slow_after: 500ms                  # deep: a PING that takes longer is degraded
    #write_key: quorate:check          # deep: a key of its own that a master must let be written; nothing is written without it
  cache-sentinel:
    type: sentinel                     # needs the Python package redis, too
    level: deep
    host: 127.0.0.1                    # one Sentinel; a check for each
    port: 26379
    master: mymaster                   # its name in sentinel.conf
    tls: false
    #user: quorate                     # without it: the default user
    #password: secret                  # better: password_file
    #password_file: /etc/quorate/sentinel.password
    #ca: /etc/quorate/tls/ca.pem       # as for http
    verify: true
    #cert: /etc/quorate/tls/client.pem # certificate to show, where the server asks for one
    #key: /etc/quorate/tls/client.key  # its private key, if it is not in the same file
  shared-files:
    type: storage                        # a data disk, or a share of another host
    level: deep
    path: /srv/shared
    mounted: true                        # whether a file system of its own must be mounted right there
    writes: true                         # readiness: whether it must take a write, of a small file that is removed at once
    degraded_below_percent: 10           # deep: with less room or fewer inodes left it is degraded, and unhealthy
    unhealthy_below_percent: 3
    every: 1m
  exporter:
    type: systemd                      # a unit of systemd
    unit: node-exporter.service        # without it: no unit of this host may have failed
  certificate:
    type: tls                            # the certificate that a server shows
    level: readiness
    address: db.example.test:5432
    #names: [db.example.test]            # for whom it must have one; without them for the host of the address
    protocol: postgres                   # what is spoken before the handshake: postgres, or tls for nothing
    #ca: /etc/quorate/tls/ca.pem         # certificates to trust instead of the system's
    degraded_before_expiry: 336h         # how long before its end it is degraded, and unhealthy
    unhealthy_before_expiry: 72h
  edge:
    type: traefik
    level: deep
    url: http://127.0.0.1:8080         # the entry point with /ping (liveness) and the API (readiness, deep)
    #user: quorate                     # basic authentication
    #password: secret                  # better: password_file
    #password_file: /etc/quorate/traefik.password
    entry_points: [web]                # readiness: entry points that must be there
    routers: [web@file]                # readiness: routers that must be there and be enabled; without @PROVIDER: of any
    services: [web@file]               # readiness: services that must be there and have servers that are up; deep looks at all
    terminating_status: 503            # its ping.terminatingStatusCode: one that drains is alive (degraded), but not ready (unhealthy)
    #entry_host: 192.0.2.13            # where its entry points listen, whatever names resolve to; without it the host of url
    requests:                          # readiness: what clients ask; the service behind a router must answer, not Traefik itself
      - url: http://shop.example.test/healthz   # host and path choose the router, the port the entry point
        expect_status: [2xx]           # as for http; Traefik's own 404, 502, 503 and 504 are never well
        #expect_text: ok
    certificates: []                   # deep: names (NAME:PORT if it is not 443) whose certificate is looked at; those of requests are, too
    degraded_before_expiry: 336h       # deep: how long before its end a certificate is degraded, and unhealthy
    unhealthy_before_expiry: 72h
    #metrics_url: http://127.0.0.1:8080/metrics   # deep: tells of every certificate that it has loaded (degraded at most), and for
    #config_files: [/etc/traefik/dynamic]   # files and folders of its file provider: whether it took them (Traefik 3 counts no failed
                                       # reloads). Replace files as a whole, by a rename: one written in place may be taken half written
    reload_within: 10s                 # how long that may take
    #ca: /etc/quorate/tls/ca.pem       # as for http; for requests and certificates, too
    verify: true
  # written:end

groups:                                # failover groups: one lease, one leader each
  pg-main:
    engine: postgres                   # the kind of service: postgres, redis, service or sentinel
    members:                           # nodes that run it; a member may override the keys of the engine's section
      pg1:
        priority: 100                  # preference among equals; 0: never chosen
        nofailover: false              # true: never chosen
        port: 5433                     # a key of `postgres` below, for this member alone
        data_dir: /var/lib/postgresql/15/pg1
      pg2:
        priority: 90
        port: 5434
        data_dir: /var/lib/postgresql/15/pg2
    witnesses: [edge1]                 # nodes that only observe and vote
    lease:
      ttl: 5s                          # how long a renewal lasts for its holder; at least 500ms
      renew: 1s                        # how often the holder renews; less than half of ttl
      fence_budget: 500ms              # how long fencing may take; at least 100ms
      failsafe: true                   # ask the voters directly when the coordinator takes no writes (a local one always does)
    fence: auto                        # all layers that this host can do, at least seal and watchdog; or those that must stand:
                                       # [seal, kernel, watchdog]. kernel: the port is open to clients only while the lease in the packet
                                       # filter lasts (nf_tables; needs CAP_NET_ADMIN, and node addresses that are numbers)
    quorum:
      patience: 10s                    # how long a quorum must call the service unusable while its holder still renews; the holder steps
                                       # down then, or is replaced (in a group of two voters nobody is: one's word against the other's)
      forced_takeovers: 3              # so many such replacements within an hour; then none until `quorate resume GROUP`
    durability: async                  # whose acknowledgement a commit waits for: async (nobody's; all that Redis can) or sync (every standby
                                       # of the set)
    max_lag: 1MiB                      # a member further behind is not chosen
    on_crash: failover                 # what the leader does when its service alone crashed: failover or restart
    restart_timeout: 10s               # for on_crash: restart, before it gives up
    sync_timeout: 3s                   # in sync: how long commits wait for a standby that is gone or silent before the set shrinks without it
    cooldown: 1m                       # after a leader that renews was replaced: so long until the next one may be, twice as long after each
                                       # further one of an hour; at least ttl. It never holds up an expired lease
    #remote_fence:                     # how to end an old primary that goes on taking writes with its lease over; exactly one way
      #docker:                         # its container is killed
        #engine: unix:///var/run/docker.sock   # or tcp://{address}:2375
        #containers: {pg1: postgres-1, pg2: postgres-2}   # that of each member
      #exec: [/usr/local/bin/power-off, "{node}", "{address}", "{epoch}"]   # a program; no shell; 0 means done
      #http:                           # a request; 2xx means done
        #url: https://power.example.test/off/{node}
        #method: POST                  # or PUT, PATCH, DELETE
        #body: '{"epoch": {epoch}}'
        #headers_file: /etc/quorate/power.headers   # lines of `Name: value`, for secrets
      #timeout: 10s                    # what takes longer is ended, and tried again
    #follows_leader:                   # what points to the leader and to nobody else; each entry of the list is one thing
      #- vip:                          # an address on the leader's host (needs CAP_NET_ADMIN, CAP_NET_RAW and pip install 'quorate[net]')
          #mode: netlink               # the agent raises it, with a lifetime, so that it falls when nobody renews it; or keepalived or exec, below
          #address: 192.0.2.100/24     # with its prefix, IPv4 or IPv6; or several: [192.0.2.100/24, "2001:db8::64/64"]; none is raised while
                                       # another host answers for it
          #interface: eth0             # without it: the interface that has an address in the same network
          #label: eth0:db              # what `ip addr` shows beside an IPv4 address; at most 15 characters
          #routes:                     # they come and go with the address, which is their source
            #- to: default             # or a network: 198.51.100.0/24
              #via: 192.0.2.1
              #table: 100              # its number; without it the main one
              #metric: 50              # smaller wins; a route of the host's own is never replaced, so one to the same place needs another metric
      #- vip:
          #mode: keepalived            # your keepalived holds the address; quorate tells it by a file whether it may. When the agent dies THE FILE
                                       # KEEPS ITS LAST VALUE and the watchdog cannot help: keepalived needs a second condition, a vrrp_script
                                       # that asks the agent (docs/followers.md has the whole keepalived.conf)
          #address: 192.0.2.101/24     # as keepalived has it: quorate looks every second whether it really stands
          #interface: eth0             # where the link is asked who else has it; without it as above
          #track_file: /run/quorate/pg-main.vip   # the file of its track_file; the agent's user must be allowed to write in that folder
          #leader: 0                   # what the file says on the leader, and everywhere else; these are for `weight 0`
          #others: 1
          #patience: 5s                # keepalived may take so long to raise it: more than 4 of its advert_int
      #- vip:
          #mode: exec                  # commands of your own, each a list of words and no shell; they are told QUORATE_GROUP, _NODE, _ADDRESS and
                                       # _INTERFACE. Nobody runs `down` for a dead agent: `up` must take the address from whoever has it
          #address: 203.0.113.7/32
          #interface: eth0             # only told to the commands
          #up: [/usr/local/bin/vip, up]        # exit code 0: it is here
          #down: [/usr/local/bin/vip, down]    # exit code 0: it is gone
          #check: [/usr/local/bin/vip, check]  # every second on every member; exit code 0: it is here, 1: it is not
          #timeout: 10s                # what takes longer is killed
      # written:begin followers
      #- dns:
          #provider: cloudflare        # Cloudflare
          #name: db                    # as for rfc2136, like what follows here without a word
          #zone: example.test
          #ttl: 60                     # at least 60
          #addresses: {}
          #zone_id: 0123456789abcdef0123456789abcdef
          #proxied: false              # true (HTTP only): clients reach Cloudflare, which asks the leader
          #token_file: /etc/quorate/cloudflare.token   # without it: the variable CLOUDFLARE_API_TOKEN
          #url: https://api.cloudflare.com/client/v4
      #- dns:
          #provider: consul            # NAME.query.consul and NAME.service.consul
          #name: db                    # as for rfc2136, like what follows here without a word
          #ttl: 5                      # of NAME.query.consul
          #addresses: {}
          #url: http://127.0.0.1:8500
          #token_file: /etc/quorate/consul-dns.token   # node quorate, service NAME and query NAME: write; or CONSUL_HTTP_TOKEN
      #- dns:
          #provider: powerdns          # the HTTP API of PowerDNS
          #name: db                    # as for rfc2136, like what follows here without a word
          #zone: example.test
          #ttl: 5
          #addresses: {}
          #url: http://192.0.2.53:8081
          #server_id: localhost
          #api_key_file: /etc/quorate/powerdns.key   # without it: the variable PDNS_API_KEY
      #- dns:                          # a name that points to the leader; it holds up nobody, and is looked at and mended every 10 s
          #provider: rfc2136           # dynamic updates of your own server: BIND, Knot, PowerDNS (pip install 'quorate[dns]')
          #name: db                    # below the zone; or several: [db, db-rw]; @ is the zone's own
          #zone: example.test
          #ttl: 5                      # seconds that resolvers may keep an answer
          #addresses: {pg1: [192.0.2.11, "2001:db8::11"]}   # IPv4 and IPv6 by node; without it: its address of `nodes`
          #server: 192.0.2.53          # the zone's primary, with :PORT if it is not 53
          #tsig_file: /etc/quorate/tsig.key   # what tsig-keygen writes; it may change the name and _quorate.NAME (TXT)
          #secondaries: [192.0.2.54]   # its other servers, which must have heard of it; without it: those of its NS records
      #- dns:
          #provider: route53           # Amazon Route 53 (pip install 'quorate[route53]')
          #name: db                    # as for rfc2136, like what follows here without a word
          #zone: example.test
          #ttl: 5
          #addresses: {}
          #zone_id: Z0123456789ABC
          #set_identifier: quorate     # the PRIMARY one of failover records; without it: a plain record
          #health_check: 01234567-89ab-cdef-0123-456789abcdef   # of that PRIMARY record
          #profile: quorate            # of the shared AWS configuration; without it boto3 finds out who the agent is
          #endpoint_url: https://route53.amazonaws.com   # another address of the API
      #- consul_service:               # one instance in Consul's catalogue, the leader: NAME.service.consul
          #name: pg-main
          #port: 5432                  # without it: that of the group's service
          #url: http://127.0.0.1:8500
          #token_file: /etc/quorate/consul-signposts.token   # config/consul/signposts.hcl says what it needs
          #ca: /etc/quorate/consul-ca.pem
          #timeout: 2s                 # a server that gives no answer for so long is given up until the next look; so below
      #- haproxy:                      # the leader's server is ready, the others are not; told over the runtime socket
          #sockets: [/run/haproxy/admin.sock, "192.0.2.13:9999"]   # of every HAProxy that clients use, with `level admin`
          #backend: pg-main
          #servers: {pg1: server1}     # where a server has another name than its node
          #others: maint               # or drain: no new clients, but checks go on
          #weight: 100                 # the leader's; without it: that of HAProxy's own configuration
          #close_sessions: true        # clients of the other servers are cut off, to come again and reach the leader
          #timeout: 2s
      #- nginx:                        # an upstream of this host's nginx has the leader as its one server
          #upstream: pg-main           # as `proxy_pass` names it
          #path: /etc/nginx/quorate/pg-main.conf   # nginx includes it, and may not start without it; so at first it holds these two lines:
                                      # # quorate: {"group": "pg-main", "epoch": 0, "node": "nobody"}
                                      # upstream pg-main { server 127.0.0.1:1 down; }
          #block: stream               # where it does: stream or http
          #listen: ["127.0.0.1:8098", "127.0.0.1:8099"]   # free here; there nginx says which file it uses, so that a reload is seen to be taken
          #reload: [/usr/sbin/nginx, -s, reload]   # or [/usr/bin/systemctl, reload, nginx]; the agent's user needs the right to it
          #port: 5432
          #settings: {keepalive: "16"}   # more of the upstream's directives
          #timeout: 2s
      #- pgbouncer:                    # clients move to the new leader, without losing their connection where that is possible
          #consoles: ["192.0.2.13:6432"]   # of every PgBouncer that clients use
          #user: quorate               # one of its admin_users
          #password_file: /etc/quorate/pgbouncer.password
          #databases: [app]            # by PgBouncer's names
          #prepared: /etc/pgbouncer/leader-{node}.ini   # its own configuration for each leader; or, for one on the leader's host:
          #include: /etc/pgbouncer/databases.ini        # a file that its configuration includes
          #settings: {app: dbname=app pool_size=20}     # with include
          #port: 5432
          #patience: 3s                # for transactions that go on with the old leader; at most 5s
          #timeout: 2s
      #- traefik_consul:               # a service of Traefik, which reads it from Consul
          #service: pg-main
          #protocol: tcp               # or http, https
          #port: 5432
          #root: traefik               # Traefik's providers.consul.rootKey
          #epoch_root: quorate-signposts   # where the epoch is kept; Traefik must not read it
          #url: http://127.0.0.1:8500
          #token_file: /etc/quorate/consul-signposts.token
          #ca: /etc/quorate/consul-ca.pem
          #timeout: 2s
      #- traefik_file:                 # the same by a file on the leader's host, or in a folder that all hosts share
          #service: pg-main
          #protocol: tcp
          #port: 5432
          #path: /etc/traefik/dynamic/pg-main.yaml   # nothing else may stand in it
          #load_balancer: {}           # more of Traefik's settings for this service
          #timeout: 2s
      # written:end
      #- hook:                         # commands of your own: lists of words, no shell; they may be run more than once
          #on_elected: [/usr/local/bin/up]      # once the service takes writes and all of the above points here; QUORATE_GROUP,
                                                # QUORATE_EPOCH, QUORATE_ROLE (elected, defeated, error) and QUORATE_NODE tell what happened
          #on_defeated: [/usr/local/bin/down]   # on a node that led, once nothing points to it any more
          #on_error: [/usr/local/bin/cry]       # on the leader, when its service ended by itself, does not come up or is unwell
          #timeout: 10s                # one that takes longer is killed with all that it started
    postgres:                          # the engine's section: for every member that does not say otherwise
      #data_dir: /var/lib/postgresql/15/main   # the cluster's directory, each member's own; Postgres' user must be able to write beside it
      #config_file: /etc/postgresql/15/main/postgresql.conf   # where it is not in data_dir (Debian)
      bin_dir: /usr/lib/postgresql/15/bin   # folder of pg_ctl, pg_rewind, pg_basebackup; those on PATH without it
      socket_dir: /run/postgresql      # folder of the local socket
      port: 5432
      #published_port: 15432           # in a container: the port by which clients and the other nodes reach it
      os_user: postgres                # the system user that runs it; the agent's own without it
      control: pg_ctl                  # what starts and stops it
      database: postgres               # database to connect to
      #tls:                            # between the nodes; without it libpq uses TLS where it is offered, and verifies nothing
        #mode: verify-full             # libpq's sslmode: each node's `address` must stand in its server's certificate
        #ca: /etc/quorate/tls/ca.pem
        #cert: /etc/quorate/tls/client.pem   # where the servers ask for one
        #key: /etc/quorate/tls/client.key
      admin:                           # superuser, over the local socket
        user: postgres
        #password: secret              # every login takes a password, better a password_file (one line, mode 0600), or neither
        #password_file: /etc/quorate/admin.password
      monitor:                         # observers of all nodes, over the network
        user: quorate
        #password: secret
        #password_file: /etc/quorate/monitor.password
      replication:                     # standbys' receivers and base copies
        user: replicator
        #password: secret
        #password_file: /etc/quorate/replication.password
      #rewind:                         # pg_rewind's login at the leader; admin's user over the network without it
        #user: quorate_rewind
        #password: secret
        #password_file: /etc/quorate/rewind.password
      #keep_slots: [dr_site]           # physical slots of servers outside the group: every member has them, so that a failover keeps them
      start_timeout: 1m                # a start that takes longer has failed
      stop_timeout: 5s                 # a clean stop that takes longer is ended by force
      rejoin_timeout: 1h               # a rewind or base copy that does not go on for so long is begun anew
    #redis:                            # for engine: redis, in the place of `postgres` (Redis 7.0 or later, Valkey; pip install 'quorate[redis]')
      #data_dir: /var/lib/redis        # Redis' own `dir`, which no other program works in
      #config_file: /etc/redis/redis.conf   # quorate keeps a line `replicaof` in it: whoever starts the server gets a replica
      #bin_dir: /usr/bin               # folder of the server's program; that on PATH without it
      #socket: /run/redis/redis-server.sock   # its `unixsocket`; 127.0.0.1 and the port without it
      #port: 6379
      #published_port: 16379           # as for postgres
      #tls:                            # for a port that speaks TLS; between the servers Redis' own tls-replication counts
        #ca: /etc/quorate/tls/ca.pem
        #cert: /etc/quorate/tls/client.pem
        #key: /etc/quorate/tls/client.key
      #os_user: redis                  # the system user that runs it; the agent's own without it
      #control: valkey-server          # the server's program; without it redis-server, or valkey-server where only that is there
      #admin:                          # ACL user that may do everything, on its own host
        #user: default
        #password: secret              # as for postgres: better a password_file
        #password_file: /etc/quorate/redis-admin.password
      #monitor:                        # observers of all nodes: +info +config|get +setrange ~quorate:probe
        #user: default
        #password: secret
        #password_file: /etc/quorate/redis-monitor.password
      #replication:                    # replicas at their master: +psync +sync +replconf +ping; without a password the server's own masterauth stands
        #user: default
        #password: secret
        #password_file: /etc/quorate/redis-replication.password
      #min_replicas_to_write: 1        # so many replicas must have answered within the lease's ttl (2s at least), or Redis itself refuses
                                       # writes: its own fence, without any of ours; 0: a leader that is alone goes on; without this
                                       # line what redis.conf says stands
      #start_timeout: 1m               # a start has failed if loading makes no progress for this long
      #stop_timeout: 5s                # a clean stop that takes longer is ended by force, once a replica has everything
      #rejoin_timeout: 1h              # a whole copy that takes longer is begun anew
  scheduler:                           # anything of which one instance is active: a pair of proxies, a scheduler, a cron leader
    engine: service
    members:
      pg1: {priority: 100, unit: scheduler@1.service}
      pg2: {priority: 90, unit: scheduler@2.service}
    service:
      runs: leader                     # it runs on the leader alone, and a fence kills it; or everywhere: it always runs on each member, to lead
                                       # is to have what follows the leader (a vip), and a fence takes only that away
      #unit: scheduler.service         # its systemd unit, which must not restart it by itself (Restart=no); or exactly one of these three:
      #container: scheduler            # its Docker container, which is there already, with `restart: "no"` and without --rm; docs/engines.md says
                                       # what the watchdog can end
      #docker_host: unix:///var/run/docker.sock   # where this node's Docker Engine answers; or tcp://127.0.0.1:2375
      #program: [/usr/local/bin/scheduler, --foreground]   # quorate runs it itself in `directory`; no shell
      #start: [/usr/local/bin/scheduler, start]   # commands that start and stop it and end; its processes work in `directory`
      #stop: [/usr/local/bin/scheduler, stop]
      #directory: /var/lib/scheduler   # working directory of all of its processes and of nothing else: so a fence finds them. What was started
                                       # and does not work there is never called over: its node keeps the lease, and `status` says why
      #os_user: scheduler              # the system user that it runs as; the agent's own without it
      #port: 8090                      # of its clients (127.0.0.1 must do, too); the other nodes see by it whether it is active, else they ask its agent
      #published_port: 18090           # as for postgres
      #health: [scheduler-ready]       # checks of the catalogue; a leader gives up when one is unhealthy and another member is well
      rest: 1m                         # for runs: leader: so long it is not chosen again after it was unwell
      preempt: false                   # true: the lead goes back to a member of higher priority
      preempt_after: 30s               # once that one has been well for so long
      start_timeout: 30s               # a start that takes longer has failed
      stop_timeout: 10s                # a clean stop that takes longer is ended by force
  #redis-cache:                        # a group that Redis Sentinel fails over: it decides, quorate tells of it and has everything else follow
    #engine: sentinel                  # no lease, no votes, no fences: keys that would make quorate a second owner are refused
    #members:
      #edge1:
        #port: 6380                    # a key of `sentinel` below, for this member alone
        #address: cache1.example.test  # as the sentinels name this member, where that is not the address of its node
    #sentinel:                         # needs the Python package redis: pip install 'quorate[redis]'
      #sentinels: [192.0.2.21:26379, 192.0.2.22:26379, 192.0.2.23:26379]   # every one that watches this master; an odd number
      #master: mymaster                # its name in sentinel.conf
      #port: 6379                      # the members' Redis
      #published_port: 16379           # where clients reach it by another one than the sentinels name
      #address: 192.0.2.21             # only of use with a member, as above
      #user: quorate                   # as whom the sentinels are asked; the default user without it
      #password: secret                # better: password_file
      #password_file: /etc/quorate/sentinel.password
      #tls:                            # plain TCP without it
        #ca: /etc/quorate/tls/ca.pem   # who may vouch for them; the system's authorities without it
        #verify: true
        #cert: /etc/quorate/tls/client.pem   # for sentinels that ask for one
        #key: /etc/quorate/tls/client.key
      #every: 1s                       # how often each is asked; what they publish is heard at once
      #hold: 5s                        # how long a VIP stands when they are not heard any more; more than twice `every`
    #follows_leader:                   # as above
      #- vip: {address: 192.0.2.101/24}

gates:                                 # what a deployment, a CI job or Terragrunt waits for: `quorate gate storefront --wait 75m`; docs/gates.md
  storefront:
    needs:                             # all of these must be well: a check, or CHECK/PART for a part of what it asks, such as a node pool
      - web
      - any: [gateway, edge]           # one of these is enough; a list in the list counts as a whole: [[east, east/pool], [west, west/pool]]
      #- {at_least: 2, of: [gateway, edge, consul]}   # so many of these are
    hold: 1m                           # how long all must be well before it opens; it closes at once
    allow_degraded: false              # true: a degraded check counts as well, too

#ha:                                   # two cloudspaces of which one stands in for the other: `quorate ha-status`
  #enabled: true                       # false: there is one, the primary; the gate then leaves out what it needs of the secondary
  #primary: east                       # their checks
  #secondary: west
  #gate: runners                       # the gate that says whether both may be used

#alerts:                                # Alertmanager sends them to POST /api/v1/alerts, with a token of the role `alerts`
  #alertmanagers: ["http://192.0.2.41:9093"]   # asked back before each step; never the address that an alert brings
  #valid_for: 10m                       # what could not begin so long after its alert came is not done
  #mode: dry_run                        # for remediations that do not say: dry_run only tells, ask waits for a person, act acts
  #at_once: 1                           # runs that may take a step at the same time, on all nodes together
  #most_nodes: 1                        # alerts about more nodes are not one host's fault: nothing is done
  #budget: {runs: 6, within: 24h}       # of all remediations together

#remediations:                          # what is done about an alert, when it is found to be true
  #shop-hangs:
    #matchers: [alertname=ShopDown, severity=~critical|page]   # as in Alertmanager's routes; all must hold
    #node: pg1                          # where; or "{LABEL}": the node that the alert's label names, by its name or address
    #confirm: {web: 2}                  # checks that must be unhealthy now, and for how many nodes; `there`: for that node itself
    #only_while: [gateway]              # checks that must be healthy: who serves meanwhile
    #steps:                             # one after the other; the next one only if the one before did not help
      #- restart: {container: shop, host: "unix:///var/run/docker.sock"}
      #- restart: {unit: shop.service}
      #- command: {run: [/usr/local/bin/drop-old-dumps, --keep, "3"], timeout: 2m}   # no shell, and no word of the alert
      #- switchover: pg-main            # have another node lead the group, if this one does
      #- webhook: {url: "https://power.example.test/cycle/{node}", method: POST, headers_file: /etc/quorate/power.headers}   # from another node
    #settle: 1m                         # after a step, before the checks are believed again
    #cooldown: 15m                      # until this node's next run; twice as long after each that did not help
    #budget: {runs: 3, within: 24h}     # for each node
    #mode: act

#notifications:                         # who is told of what (docs/notifications.md); `quorate notify test` tries it
  #ops:
    #webhook:                           # one JSON request for each message, which chats such as Slack and Mattermost take, too
      #url: "https://hooks.example.test/services/T0/B0/secret"   # a secret; may hold {node}
      #url_file: /etc/quorate/ops.url   # or the address in a file of its own
      #headers_file: /etc/quorate/ops.headers   # lines of `Name: value`
    #events: [group.*, leader.changed, check.changed, gate.changed, remediation.asks, remediation.ended, notification.failed]
    #after: 10s                         # a group that takes no writes for so long is told; all else that lasts has six times as long
    #repeat: 4h                         # while it lasts
    #at_most: {messages: 20, within: 1h}   # from each node; the rest comes as one
  #mail:
    #urls_file: /etc/quorate/mail.urls  # instead of a webhook: Apprise's addresses, one a line (pip install 'quorate[notify]')
  #pulse:
    #webhook: {url: "https://watch.example.test/ping/{node}"}
    #every: 1m                          # one request so often, whatever happens: whoever misses it tells people that quorate is silent
