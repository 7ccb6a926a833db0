"""The managers' Raft consensus group, for high availability: the etcd child process, quorum, membership, joining and
leaving."""
