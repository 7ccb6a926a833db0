"""The managers' Raft group, for high availability: the etcd child process, quorum, membership, joining and leaving."""
