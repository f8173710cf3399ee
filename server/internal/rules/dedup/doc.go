// Package dedup remembers the keys of recent messages, so that a broker can recognize duplicates. It knows no protocol, reads no clock
// and has no goroutines. The owner locks.
//
// A [Window] holds the keys of one queue or exchange under one [Rule]. The log is its truth: the owner appends a [Record] of the new keys
// in the same batch as their messages, adds that record to the window, and keeps it in the log until the window releases it. Adding the
// kept records to an empty window, in log order, restores it.
//
//	w := dedup.NewWindow(dedup.ByMessageID, release, nil)
//	key := dedup.Key{Fingerprint: dedup.Sum(id)}
//	if !w.Has(key, now, 0) {
//		w.Add(&dedup.Record{Rule: dedup.ByMessageID, Lifetime: 60_000, Keys: []dedup.Key{key}}, lsn, now)
//	}
//
// Keys are 80 bits of a SHA-256. With ten million keys in a window, about one new message in 10^17 is mistaken for a duplicate. Times are
// in milliseconds.
package dedup
