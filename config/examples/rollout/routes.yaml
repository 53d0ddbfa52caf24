http:
  routers:
    shop: {rule: "PathPrefix(`/`)", entryPoints: [web], service: shop}   # quorate defines the service shop
  services:
    blue:
      loadBalancer: {servers: [{url: "http://blue"}]}
    green:
      loadBalancer: {servers: [{url: "http://green"}]}
