// Package queue implements the rules of a queue: which consumer gets a message, how long it stays unacked, and when it
// leaves. The code is synchronous: each call changes state and emits effects. It opens no files or sockets, starts no
// goroutines and reads no clock.
//
//   - [Queue] has the entries of one queue (stored by package index) and its consumers.
//   - [Consumer] is one subscription and its credit.
//   - [Session] has the delivery tags and unacked deliveries of one channel.
//   - [Agenda] lists the pending work of a virtual host's queues, such as dispatching and journal writes. The owner
//     dispatches it before releasing the lock.
//
// Nothing here is safe for concurrent use. The broker holds the virtual host's state lock around every call.
//
// Deliveries go to the connection's [Outlet], which must only record them. Settled entries collect in the queue's journal
// as LSN ranges until the broker takes them with [Queue.TakeJournal] and logs them. Journal records name the consumer,
// but only for 'millrace log explain'; recovery does not depend on that.
//
// A delivery does not wait for the sync that the publisher's confirm waits for, because that would add a sync to its
// latency. Streams and queues with x-deliver-after-sync do wait (see synced.go). The redelivered flag comes from a
// delivery horizon (see horizon.go), because logging each batch of deliveries would double the appends for a consumer
// that keeps up.
//
//	agenda := &queue.Agenda{}
//	q := queue.New(declaration, entries, agenda)
//	s := queue.NewSession(1, outlet)
//	err := q.Consume(&queue.Consumer{Tag: "c1", Session: s})
//	q.Push(queue.Message{LSN: lsn, Size: size})
//	agenda.Dispatch(nowMs) // the outlet now has a Delivery
//	err = s.Settle(1, false, queue.Acked)
package queue
