"""The coordinator on etcd. It is imported only if etcd is configured."""
