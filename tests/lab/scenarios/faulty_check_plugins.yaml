about: >-
  Check plugins on the primary's node sleep for a minute, hold the GIL, abort and exhaust memory. Each is named and reports unknown,
  another check stays healthy throughout, and clients notice nothing.
start: {leader: h1, coordinator_leader: h2}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
before:
  - {host: h1, shell: 'python -m tests.lab.faults.faulty_checks "$LAB/h1/installed"'}
steps:
  - {at: 1s, fault: config_change, host: h1, set: {checks.port: {type: tcp, address: "192.0.2.11:8480", every: 200ms, timeout: 500ms, fall: 1}}}
  - {at: 4s, phase: sleep, fault: config_change, host: h1, set: {checks.sleeps: {type: faulty, fault: sleep}}}
  - {at: 12s, phase: gil, fault: config_change, host: h1, set: {checks.holds-gil: {type: faulty2, fault: gil}}}
  - {at: 20s, phase: abort, fault: config_change, host: h1, set: {checks.aborts: {type: faulty3, fault: abort}}}
  - {at: 28s, phase: memory, fault: config_change, host: h1, set: {checks.hoards: {type: faulty4, fault: memory}}}
  - at: 40s
    host: h1
    shell: |
      python - <<'END'
      import json, os, pathlib, time, urllib.request
      token = pathlib.Path(os.environ["QUORATE_TOKEN_FILE"]).read_text().strip()
      def get(path):
          request = urllib.request.Request(f"http://192.0.2.11:8480{path}", headers={"Authorization": f"Bearer {token}"})
          return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=10).read().decode()
      for _ in range(100):  # on a busy host, a worker takes several seconds to start
          checks = {check["name"]: check for check in json.loads(get("/api/v1/status"))["checks"]}
          if len(checks) == 5 and all(check["last_run_wall_s"] for check in checks.values()):
              break
          time.sleep(0.2)
      assert checks.pop("port")["status"] == "healthy"
      assert 'quorate_check_failures_total{check="port",kind="tcp",level="liveness"} 0.0' in get("/metrics")
      assert len(checks) == 4, checks
      for check in checks.values():
          print(check["sentence"])
          assert check["status"] == "unknown" and check["sentence"].startswith(f"plugin {check['kind']} "), check
      END
until: 45s
expect: {outage_s_max: 0.5, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 0, all_streaming: true}
may_page: The checks fail on purpose.
