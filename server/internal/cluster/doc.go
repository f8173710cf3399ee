// Package cluster keeps the same log on several nodes, and decides which of them leads. Elections and commits are those of etcd's raft
// library, behind package consensus. The commit log is raft's storage: a batch is an entry, and there is no second log. The package
// knows no clients, and gets its connections from the caller.
//
//	node, err := cluster.Start(cluster.Config{Name: "a", Peers: names, Dial: dial, Follower: folder, Lead: openBroker})
//	go node.Serve(peer, conn) // for each connection that a peer has dialed
//	err = node.Stop()
//
// # A change of role reopens the data folder
//
// A leader's folder is open as a broker, and any other node's as a follower. Raft keeps running while it is reopened. So to the broker
// each term is a start, and to clients each change of leader is a restart. Each term begins a segment, which makes the first batch
// headers of the segments a table of terms. An uncommitted suffix is cut while the log is closed. The index's database stays open, which
// saves most of the syncs: see store.Carryover. No page of the older log files is read: see wal.Heads.
//
// An elected follower cuts nothing, so its broker takes over the state in memory: see store.Store.CloseToLead. That is still a start, but
// it loads no queue, and does not wait for a long topology snapshot: see wal.SnapshotAhead.
//
// Both roles apply a batch when they write it, and store a checkpoint only once all that it reflects is committed. Before a cut the state
// is simply dropped, as is that of a deposed leader, and replayed from the last checkpoint. Applying only committed batches on
// followers was rejected: it needs a second way to recover, and a cut in an open log.
//
// # An append
//
//  1. The leader's log gives a batch its term and index, and writes it. Still under the append lock, raft gets a proposal without data.
//  2. A sender for each follower copies the batch from the log to a connection, while the leader syncs.
//  3. The follower checks it, writes it, applies it, and answers after its fdatasync.
//  4. Raft commits the entry, and the term's Safe moves to its last record.
//
// Raft appends one entry by itself, when a node is elected. Its batch is the first that the broker writes.
//
// # A leader that does not serve
//
// Heartbeats are small and have their own connection, so raft keeps a leader whose entries or clients do not get through. The leader
// measures that itself (progress.go), and gives way if the others can do better (give_way.go). It stays if their disks are the cause.
//
// # Time
//
// A leader whose connections have closed is replaced after the election timeout, and a silent one after [consensus.SilenceTimeout]. Elections
// wait for slow disks: see package consensus. Each leader continues the cluster's time, and steers it towards the voters' clocks: see steering.go.
//
// # Members
//
// A name is only a seat. The raft id is random and belongs to the data folder, so a node that has lost its folder never votes under its old
// id. It joins as a learner, gets a copy of the leader's folder, and replaces the old id once it has caught up. form.go has the rules for
// founding, and members.go those for changes.
//
// # A returning follower
//
// The leader keeps the segments that an absent follower lacks for as long as a copy could cost more: see absent.go. After that the follower
// gets a copy. It keeps its own files that have the same records as the leader's, and reads them only if it has found damage. Other files
// cannot stay, even if they have every live message: the leader may have dropped the settlements of their dead ones.
//
// A regrouped file has no batches to send either. The leader reports the oldest record that it may still have to send, so that the next
// leader has those batches too.
//
// # Repair
//
// A damaged node first fetches just the damaged records, from any member, and keeps its id: see repair.go. If that fails, it sets its files
// aside and joins as a new member. A copy leaves out the sound files that its receiver has, which are hard-linked: see copy_files.go.
//
// A node that starts without its last synced entries does not lead, and votes as if it still had them.
//
// Founding needs equal lists of peers. To join, it is enough that one list extends the other: greetings carry the addresses that a list
// lacks. A list never removes a member. See [Roster].
//
// # Files
//
//	member           ids, term, vote and members: see member_file.go
//	log/incoming     a copy of the leader's log that is being received, or was interrupted; index.incoming is its index
//	extent           the records that the log must have: see extent.go
//	synced           the last entry that the log has synced: see sync_mark.go
//	cut              the batches that the latest cuts have removed
//	inventory        the log's files up to the newest compacted one: see wal/inventory.go
//	heads            a cache of the sealed log files' headers and footers: see wal/heads.go
//	outgoing         hard links to the files that are being sent
//	damaged          the log and the index that were set aside last, and the original of the last repaired file
//
// # Goroutines and locks
//
// A [Node] has one goroutine, which forms or joins the cluster and then runs a replica. The [Hub] ticks for all replicas of the process.
// A replica has a writer that does all of raft's disk work in order, one for what the hub must not wait for, one that syncs the mark,
// and one for each connection. A leader adds one for its broker, one for the membership and a sender
// for each follower. Raft has no goroutine: the caller that gives it a message also passes on what it produces.
//
// The replica's mutex ranks below the log's append lock. It is never held across disk or network I/O, so heartbeats and elections go on
// while a disk hangs.
package cluster
