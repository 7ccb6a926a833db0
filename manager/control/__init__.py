"""The Control service, which the leader serves, with one module per subject. `manager.leader.api` binds its methods.

Reads are answered from the leader's state. The leader is the only writer and applies a commit before acknowledging it,
so reads are linearizable as long as it still holds leadership. Writes go through the controller and are acknowledged
once committed to Raft."""
