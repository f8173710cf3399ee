// Package follower keeps a copy of a broker's durable state in a data folder of its own, from the broker's log alone. It serves no
// clients, writes no record and decides nothing: messages expire, die or are dropped only when the leader's log says so. After Close, or
// after a crash, a broker can open the folder and serve it. After [Follower.CloseToLead] it takes over the state too.
//
// Package cluster gives it batches from the network, and says which are committed. Tests can use package feedtest instead.
//
//	f, err := follower.Open(follower.Config{Data: folder, SegmentSize: leadersSegmentSize})
//	err = f.Take(entry) // for each batch of the leader's log, in order
//	err = f.Close()
//
// The folder begins empty, if the leader's log is still complete from its first record, or else as a backup of the leader. The leader does
// not wait for a follower. If it retires or compacts a batch that the follower lacks, the follower
// needs a new backup. The same holds after [wal.ErrDiverged]: once a broker has opened the folder, or the leader has lost records.
//
// # What a follower holds
//
// It stores every record, because a restore may name any message. Its queues get only the messages that would outlast a restart: the log
// never says when the others leave. Client state is a plain queue, whose keys a broker reads when it opens the folder. Delivery horizons
// fall at the leader's start records and not at the follower's own starts, so the redelivered flag stays true to the leader's deliveries.
//
// It has no settings for history. It keeps what the leader's history floor and holds cover, as far as it has applied them: see state.History.
//
// # Goroutines and locks
//
// A follower runs the store's checkpointer, compactor, scrubber and TTL updater, and those of its log. [Follower.Take] first writes a batch and
// then applies it. It holds the lock behind state.Config.Pause only for the second step, so checkpoints and compaction see the state
// between two batches, as of the last one applied. The state locks rank below that lock. In a cluster a batch is applied before it is
// committed, so a checkpoint waits for the commit, as on a leader.
//
// # Failures
//
// A damaged or misplaced entry, or a full disk, refuses the entry and changes nothing. If a record cannot be applied, the follower stops
// and writes no more checkpoints; the next Open replays from the last one. A follower never skips a record, so Open refuses a damaged log.
package follower
