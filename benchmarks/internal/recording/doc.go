// Package recording turns the messages of a log or an archive into a load that any AMQP 0-9-1 broker can take.
//
//	b, err := recording.NewBuilder(folder)
//	defer b.Close()
//	err = tools.ReadTraffic(c, path, selected, b)
//	r, err := b.Finish(ctx)
//
// The source is read once and copied, so damage is found before a broker is touched, and a running broker's log may move on. The copy is two
// unlinked files: the messages, and a mapped index with each one's place, time and route. The heap holds only the topology.
//
// Each message must reach exactly the queues that it reached when it was recorded, on every broker. That makes the loss check exact:
//
//   - The played topology has only the four standard exchange types. The router tests each message against it. If the result differs from
//     the recorded queues, the message goes to a stand-in: a fanout exchange that is bound to those queues. Declaring every binding that ever
//     existed would multiply the load instead, since successive subscribers would all get every message.
//   - Arguments and properties that let a broker drop, hold or refuse a message are removed.
//
// Policies, users and bridges are never copied. The package starts no goroutines.
package recording
