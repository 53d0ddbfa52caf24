# yaml-language-server: $schema=../schema.json
# Example checks for HTTP endpoints.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  shop:                                # status code, response time and certificate expiry
    type: http
    url: https://shop.example.test/healthz
    expect_json: {status: UP}
  search:
    type: http
    url: https://shop.example.test/search?q=tea
    expect_text: results
    slow_after: 300ms
    every: 30s
    severity: warning
  redirect:                            # redirects are not followed
    type: http
    url: http://shop.example.test/
    expect_status: [301, 308]
    every: 1m
