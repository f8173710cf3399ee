// Package buffered gives clients a socket whose input they parse in place. It runs no goroutines.
//
//	conn := buffered.New(socket, 4096, time.Minute)
//	err := conn.Fill()
//	frame, n := parse(conn.Unread())
//	conn.Discard(n)
package buffered
