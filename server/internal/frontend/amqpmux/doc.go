// Package amqpmux chooses the front end for a connection to an AMQP port. AMQP 0-9-1, 0-10 and 1.0 share their ports, and a client's first
// eight bytes name its version. The chosen front end takes over the goroutine and the read buffer, so nothing is read twice.
package amqpmux
