// Package load generates load on a broker and reports rates, latencies, the broker's cost and any faults.
//
// A [Measurement] runs a [Workload] with AMQP 0-9-1, 1.0 or 0-10, the stream protocol or MQTT, over TCP or TLS.
// The generator has its own client so that it costs far less than a broker. It encodes a message once and only restamps it,
// parses input in place, and does not allocate per message. Its cost is still reported beside the broker's.
//
// The workloads of [Apps] imitate stock clients instead. They make blocking calls, and write each publish and ack separately.
//
// Results from a broker that loses messages are worthless, so every run is checked. Each body carries its producer and
// sequence number. A lost, duplicated, reordered or misrouted message is a fault. [Workload.Unchecked] lists the checks
// that a workload does not allow, and why.
//
// A message counts as lost only if it was confirmed, and its queue, read after the run, does not hold it. [Fates] counts the other
// missing messages. With [Workload.Reconnect], producers and consumers move to a new link when theirs breaks. The number of
// deliveries is then unknown, so the run ends when deliveries have stopped and the queues are empty.
//
// Several instances can share a run (team.go). Each then returns a [Part], and [Merge] audits them together.
//
// The package knows a broker only by its protocol. Package contender starts brokers.
//
//	m := load.Measurement{Workload: w, Address: address, Meter: meter}
//	results, err := m.Run(ctx)
//
// A run has a reader goroutine per connection and a writer per producer. One more samples the counters each second, and
// one wakes the producers if many are rate-limited. One counts the messages of an [Existing] topology, and two talk to other instances.
// Run waits for all of them.
package load
