// Package monitor is the read-only view of a running broker. The management API, the metrics and, through the API, the
// command line all use it. It knows nothing of HTTP or JSON.
//
// Objects and counts are read on request, so a new queue shows up in the next request. The state lock is held for 64
// queues at a time, and never during encoding. The rates and history of queues and virtual hosts come from package
// timeline. Those of exchanges, channels and connections are computed from the values that earlier requests saw. There is no goroutine.
//
//	m := monitor.New(b)
//	for _, q := range m.Queues(func(vhost string) bool { return true }) { … }
package monitor
