"""A fleet of simulated clusters on loopback, for a real daemon.

The daemon and its Temporal server have their default settings. The simulation shares the cores with them.

- Inventory: each cluster has a file with three members. `defaults` has what they share.
- etcd: all entries but one share one real cluster of three etcd 3.6 processes, with 1 MiB of values. One entry has a
  cluster of its own. Each entry has its own client certificate, so 1,000 clusters need 3,000 TLS connections.
- Nodes: one SSH server answers at all addresses, with a real key exchange and login. It runs each command once, with
  stand-ins for programs such as `systemctl`, and replays the answer afterwards.
- Store: a real S3 server, without TLS. Each cluster begins with one backup, which is a copy of a real one.
- Backups: each is a real snapshot with a bundle. It is encrypted for two recipients, stored and read back.

The simulation leaves out:

- Large databases. The figures have the fixed cost of a backup, and almost none of the cost that grows with its size.
- A history. A cluster has at most three backups, and none is pruned.
- A network. No packet is delayed or lost. Slower answers keep threads busy for longer.
- Kubernetes, writes, continuous backup, drills and webhooks. A bundle has only the certificates of etcd.
"""
