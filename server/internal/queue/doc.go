// Package queue implements the rules of a queue: which consumer gets a message, how long it stays unacked, and when it
// leaves. The code is synchronous: each call changes state and emits effects. It opens no files or sockets, starts no
// goroutines and reads no clock. The caller holds the virtual host's state lock, except where a method says otherwise.
//
//   - [Queue] has the entries of one queue (stored by package index) and its consumers.
//   - [Consumer] is one subscription and its credit.
//   - [Session] has the delivery tags and unacked deliveries of one channel.
//   - [Agenda] lists the pending work of a virtual host's queues. The caller dispatches it before releasing the lock.
//
// A consumer joins in consumer.go. A message enters in queue.go, is delivered in deliver.go, is settled in session.go and leaves in remove.go:
//
//	agenda := &queue.Agenda{}
//	q := queue.New(declaration, entries, agenda)
//	s := queue.NewSession(1, outlet)
//	err := q.Consume(&queue.Consumer{Tag: "c1", Session: s})
//	q.Push(queue.Message{LSN: lsn, Size: size})
//	agenda.Dispatch(nowMs) // the outlet now has a Delivery
//	err = s.Settle(1, false, queue.Acked)
//
// # Parts
//
// Queue coordinates parts that share its lanes (lanes.go, one for each priority) and its [Rules]. Only the files named
// after a part use its fields:
//
//	consumer_set.go   whose turn it is
//	line*.go          the same with selectors
//	keys*.go          message groups and last values
//	waits*.go         scheduled, retrying and parked messages: Queue.Waits
//	stream*.go        offsets, stored places, retention and the cold part: Queue.AsStream
//	stream_tiering.go what a stream uploads and removes from local disks: Stream.Tiering
//	observers*.go     browsers and replays
//	back_off.go       the pause for a message that keeps failing
//	dead_letters.go   the backlog of the dead-letter worker
//	declines.go       messages that a consumer cannot take
//	postponed.go      messages that cannot be read from disk
//	auto_ack.go       auto-acks that wait until their messages are read
//	annotations.go    annotations of returned messages
//	demand.go         idle consumers, for federation
//	limits*.go        length limits, and what consumers take before a limit or a deadline applies: Queue.Limits
//	usage.go          exclusive use and x-expires: Queue.Usage
//	doubts.go         deliveries whose outcome is unknown
//	grace.go          expiry and limits while a consumer waits for the broker
//	wind_down.go      deliveries before a planned disconnect
//	flagged.go        messages that were erased in flight (erase.go) or acked late (timeout.go)
//	retime*.go        deadlines after a change of TTL
//	journal.go        settlements that are not logged yet
//	horizon*.go       the redelivered flag after a crash: Queue.Horizon
//	restores.go       undo and backfill: Queue.Restores
//	stats*.go         counters and samples: Queue.Stats
//
// Parts are concrete types in one package, so an unused feature costs a nil check and no interface call. A part that
// remembers messages must be listed in removed and removedRange, and in checkInvariants, which the model tests call.
//
// # Effects
//
// Deliveries go to the connection's [Outlet], which must only record them. Settled entries collect in the queue's journal
// as LSN ranges until the broker takes them with [Queue.TakeJournal] and logs them. Journal records name the consumer,
// but only for 'millrace log explain'; recovery does not depend on that.
//
// A delivery does not wait for the sync that the publisher's confirm waits for, because that would add to its latency.
// Streams and queues with x-deliver-after-sync do wait (see synced.go). The redelivered flag comes from a [Horizon],
// because logging each batch of deliveries would double the appends for a consumer that keeps up.
package queue
