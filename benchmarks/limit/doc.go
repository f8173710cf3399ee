// Package limit measures the machine's limits for any broker: the cost of relaying bytes between two TCP connections, of
// writing them to a file on the way, and of syncing that file, and of encrypting them for TLS. No broker that does the same
// work can be faster.
//
//	results, err := limit.Measure(ctx, limit.Config{Data: "/var/lib", Time: 3 * time.Second})
//
// Each relay starts goroutines that write to it and read from it. Measure waits for them.
package limit
