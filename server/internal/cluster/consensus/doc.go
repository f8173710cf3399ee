// Package consensus is the only way to etcd's raft. A [Gate] owns the RawNode, and holds every rule by which a replica departs from plain
// raft. It reads no clock, does no I/O and has no lock. Check this list, and the lease in package cluster, when you upgrade raft.
//
// # Ticks
//
// Raft's safety does not depend on time, but the lease does: a follower must not vote within an election timeout of a heartbeat.
// Withholding ticks only delays votes, so it is safe.
//
//   - Ticks are withheld while a vote is being stored, and for a while after it (election.go).
//   - Ticks are withheld while a leader is silent but still connected (silence.go).
//   - A tick that the hub slept through is made up, unless a heartbeat has arrived since (tick.go). The lease allows for two ticks at once.
//   - A leader gets an extra tick to align its heartbeats with those of other groups (tick.go). No lease rests on a leader's ticks.
//
// # Dropped and delayed messages
//
// Raft tolerates the loss and delay of any message.
//
//   - Requests for votes are dropped for an election timeout after a start, because the node may have renewed a lease before (gate.go).
//   - Requests for pre-votes are dropped while a vote is being stored, and while a candidate waits for its votes (gate.go).
//   - Of two nodes that grant each other a pre-vote, one drops the other's grant (rival.go).
//   - A node that has lost synced entries drops whatever could elect a node that lacks them (shortfall.go).
//   - A leader that has resigned because of a fault asks for no pre-votes for a while (resign.go).
//   - Requests for votes wait until the candidate's own vote is stored, so a node whose disk hangs is never elected (gate.go).
//
// # Early and invented messages
//
//   - A granted pre-vote does not wait for the disk (rival.go). It promises nothing.
//   - A leader answers its own heartbeats for followers that may be paused (silence.go). These answers acknowledge no entry, and the
//     lease never sees them.
//   - A leader resigns with a heartbeat response of the next term, and a MsgTimeoutNow for its successor (resign.go). Any node may begin a
//     term at any time. The caller must end the lease first.
package consensus
