// Package broker serves clients. It appends their messages to the log, has package state apply each record in log order, makes
// deliveries, and confirms messages once they are safe. It knows exchanges, queues, messages and users, but no wire protocol. Package store
// opens and recovers the data folder.
//
// The log is the source of truth. Every change is made by appending a record and then applying it, and recovery applies the same records.
// The broker appends through its group.Term, and makes a promise only for records up to the term's Safe.
//
// # Parts
//
// A [Connection] and its channels, each a [Session], are made of parts. Only a part's own files, such as quota.go and quota_*.go, use its fields.
//
//	rights         Rights: the login, and the permissions to publish and receive
//	routes         the route cache, and MQTT topics in routing keys
//	settlements    acks and other outcomes, staged until the next flush
//	confirms       Confirms, SessionConfirms: sequence numbers, confirms, nacks and returns
//	outlet         Outlet: deliveries between their queues and the socket
//	replies        Replies: direct reply-to
//	throttle       Throttle: fairness between heavy and light clients, and delayed syncs
//	quota          Quota: configured limits on publish rates and stored bytes
//	memory         Memory: the connection's share of max-client-memory
//	transaction    local transactions: a channel's tx mode, and Transaction
//	xa             XA, Work: distributed transactions
//	transactional  messages that are held until their producer commits them
//	stamp          exactly-once forwarding for bridges and moves
//	published      counts by connection, exchange and route
//	traces         Traces: copies for amq.rabbitmq.trace
//
// The parts share the connection's batch. State that only input needs is in the type reader, which an idle connection frees.
//
// # The path of a message
//
// [Session.Publish] (publish.go) has four stages:
//
//  1. check: may the user write to the exchange?
//  2. route: which queues match, and are the properties valid?
//  3. admit: which of these queues take the message?
//  4. stage: add its record to the batch.
//
// Package intake does the routing and the admission, for moves, bridges and dead letters too.
//
// A plain message with the last one's keys skips most of the first two. Keep the work for rare features off that path; BenchmarkPublish
// measures it. [Connection.Flush] (flush.go) then appends the batch, applies the settlements and registers the confirms. The queues
// dispatch to each consumer's [Outlet] before the state lock is released (vhost.go).
//
// # Locks
//
// Each lock may be taken while holding those above it:
//
//  1. The access lock (topology.Registry): users, permissions and the set of virtual hosts.
//  2. A virtual host's topology lock (state.Host.Topology): exchanges, bindings and queue names.
//  3. The log's append lock, taken by wal.Log.Append: the order of records.
//  4. A virtual host's state lock (state.Host.LockQueues): queue contents, channels and consumers.
//  5. Leaf locks: a client's confirms, a connection's outbox, the set of connections, and last the pending events.
//
// None of these is held across an fsync, a socket write or a channel send. A restore calls store.Store.KeepHistory before all of them and
// holds it across syncs; only checkpoints, compactions and other restores wait for that. The lock of an XA branch (xa_table.go) also comes
// before all of them, and is not held across a sync. The same holds for state.Host.Transfers. The lock of a group's sharded super streams
// (broker/topology/partitions.go) comes first too, and is held while the directory decides. The locks of settings
// (broker/topology/proposal.go) come before even that one, and are held until a change is safe.
//
// Append calls back with the append lock held, and the callback takes the state lock. The records are then applied under the state lock
// alone. Messages therefore enter queues in log order while the next append is being written.
//
// Topology is written under both its own lock and the append lock, so either suffices to read it. Routing uses the first; views use the
// second. A view is cheap to take and is read without a lock, so checkpoints and snapshots block no one. Access is written under the access
// lock and the append lock. It is an immutable value that is replaced as a whole, so reading it needs no lock.
//
// # Permissions
//
// The rights of the receiver decide, at the time of delivery. rights.go holds that decision for all protocols and the API:
//
//   - Consume, Take, Browse and Move check the permission themselves, so a front end cannot omit it.
//   - A change of access reviews the consumers of the users it affects before it returns, so their deliveries need no check.
//   - A token or a login service withdraws rights without such a change. Its consumers have a [queue.Gate], which closes when the last
//     review is out of date. Their queue then waits while a short-lived goroutine asks again, without a lock.
//   - A queue does not know the topics of its messages. A front end with subscriptions asks [Rights.MayReceive] before it sends one.
//     Other clients can use its queues only if they may read all topics: see [access.TopicQueues].
//
// # Goroutines
//
// Each connection's reader and writer call into the broker. The broker runs these goroutines, and Close waits for them:
//
//   - the journal writer, which logs settlements and delivery horizons;
//   - the checkpointer and the compactor of package store, the dead-letter worker, the event publisher, and the clock;
//   - the recorder of package timeline, which samples the queues that change;
//   - the synced dispatcher, which delivers messages that waited for a sync;
//   - the stream reader, which reads from the log what streams need to know about their messages;
//   - the retention worker, which removes the oldest messages of streams;
//   - the scrubber and the filter builder of package store;
//   - two for erasures: the [Eraser] empties the queues and logs the end, and that of package store rewrites this node's files;
//   - the TTL updater, which reads arrival times from the log when a queue's TTL changes, since queues store only deadlines;
//   - the alarm watcher, which also retries work that a full disk postponed.
//
// The clock starts a short-lived one for each round of check-backs (check_backs.go).
//
// The stream reader and the dead-letter worker serve all consumers, so they never wait for the disk: package preload does that for them.
// Likewise, a goroutine sends another connection's deliveries only if their records are in memory.
//
// A cluster's leader has one more, which passes disk alarms between the broker and the cluster, and stops the others when the term ends.
//
// # Leading a cluster
//
// With Config.Cluster set, a Broker lasts for one term, and differs from a single node in these ways (cluster.go, handover.go, wind_down.go):
//
//   - Durable queues deliver only safe messages, and no queue delivers without the lease.
//   - A damaged record is reported and stays in its queue: see [Broker.AwaitsRepair].
//   - A checkpoint waits for the journal even on a full disk. The leader then asks to hand over.
//   - [Broker.Drain] logs what a single node logs in Close, and Close writes nothing.
//
// # Design notes
//
//   - The journal writer logs acknowledgements later, because they are decided under the state lock, which ranks below the append lock.
//     Losing one costs a redelivery.
//   - Deliveries do not wait for the sync that the confirm waits for, unless the queue has x-deliver-after-sync. Otherwise each would
//     take as long as a sync.
//   - A sync is delayed only for publishers that have shown that they do not wait for it (throttle_stride.go).
//   - Heavy publishers pause while light ones are active (throttle.go). Yielding is not enough: Go polls the network only when a processor is
//     idle or after 10 ms, so the light ones would starve.
//   - Lifetimes count elapsed time, not the time of day (time.go). Following a clock that is set would mean rewriting every deadline, and
//     times in the log would no longer increase.
package broker
