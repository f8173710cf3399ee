// Package timeline keeps the depths and rates of queues and virtual hosts for the last week. It knows nothing of names, users or JSON.
//
// A history is a list of spans. A [Span] covers a time in which something happened, with the depth at both ends and the number of
// each kind of event. Nothing is stored for the time between two spans, so an idle queue costs nothing. Older spans are merged: see
// [Resolution].
//
// The timeline is a view of the log, like the index that stores it. A recovery samples the queues as it replays records, by the records'
// times, and so does a follower. So the history survives a crash and a change of leader, and a deleted index is rebuilt with
// as much history as the log has. The log does not record deliveries, departing consumers or the removal of transient messages;
// only a running broker sees those. No decision depends on the timeline.
//
//	r := timeline.New(timeline.Config{State: st, Now: now})
//	go r.Run(stop)
//	h, err := r.Queue(host, q, timeline.MaxAge)
//	depth, events := h.At(t)
//
// # Goroutines
//
// Run sleeps until a queue changes, and then takes a sample at the next multiple of five seconds. The checkpointer takes one too, and
// stores the new spans. The recorder's lock ranks above a virtual host's state lock.
//
// # Size
//
// A history has two values in the index: its recent spans, which a checkpoint rewrites, and the older ones, which are rewritten and
// merged only when the first is full. A queue that is busy all week needs about 12 KiB. With more than 10,000 queues, each gets an equal
// share of 128 MiB, and its spans are merged until they fit. A checkpoint stores at most 2,000 histories, those that have waited longest.
// Virtual hosts go first and keep their full resolution.
// While more are waiting, queues with little traffic get longer spans.
//
// # Encoding
//
// A value is a sequence of spans. Each is self-contained, so values can be concatenated. Numbers are uvarints.
//
//	span = from to-from mask number*    mask: a bit for each number that is not 0, in the order of Span.numbers
package timeline
