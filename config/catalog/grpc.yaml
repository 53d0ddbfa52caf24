# yaml-language-server: $schema=../schema.json
# Example checks for gRPC servers. Requires the extra grpc.
checks:
  orders:
    type: grpc
    address: 192.0.2.51:50051
  payments:
    type: grpc
    address: payments.example.test:443
    service: shop.Payments
    tls: true
