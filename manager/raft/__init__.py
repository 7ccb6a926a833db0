"""The managers' Raft group: the etcd child process, membership, joining and leaving."""
