"""The parts of the Control service that serve every kind of object. A subject's own methods are in its package.

Reads are answered from the leader's state. The leader is the only writer and applies a commit before acknowledging it,
so reads are linearizable as long as it still holds leadership. Writes go through the controller and are acknowledged
once committed to Raft."""
