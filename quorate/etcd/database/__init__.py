"""Read etcd's pages, records and logs, mostly while the bytes are streamed, and write a new database."""
