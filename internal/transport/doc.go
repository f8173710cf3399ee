// Package transport reads and writes TCP sockets with few system calls, with or without TLS. It starts no goroutines.
//
// Package crypto/tls handles one record of at most 16 KiB at a time: a Read returns one, and a Write makes a system call for
// each. [TLS] puts a layer below it that moves many records at once. The layer does not look at the bytes.
//
//	n, err := c.ReadReady(fd, buf) // all the input that has arrived
//
//	c.Gather()
//	c.Write(a)
//	c.Write(b)
//	err := c.Flush() // one system call
//
// The layer borrows its buffers from a pool, for one ReadReady or from Gather to Flush. An idle connection has none.
package transport
