// Package history reconstructs a broker's state at any point in its log. [Topology] tracks virtual hosts, exchanges,
// queues, bindings and policies, and explains routing at that point. [Contents] tracks the messages in each queue.
// [Story] follows one message.
//
// The caller applies records in order and stops at the point of interest. If the start of the log has been retired, the
// first topology snapshot supplies the earlier topology. Retired messages do not matter, because no queue still held
// them.
//
// The package does no I/O, reads no clock, takes no locks and starts no goroutines. Older and compacted records cannot
// always tell how a message left its queue: ask [Topology.KnowsEnd].
//
//	topology, contents := history.NewTopology(), history.NewContents()
//	for cursor.Next() {
//		r := cursor.Record()
//		if err := topology.Apply(r, when); err != nil { … }
//		queues, err = cursor.Queues(queues[:0]) // for a publish
//		contents.Apply(r, queues, topology)
//	}
//	for _, q := range topology.Find("/", "orders") {
//		fmt.Println(q.ID, contents.Queue(q.ID).Count())
//	}
package history
