// Package stomptest is a STOMP 1.2 client that tests drive frame by frame. It starts no goroutines.
//
//	c := stomptest.New(conn, time.Minute)
//	err := c.LogIn("guest", "guest", "/")
//	err = c.Call("SEND", "hello", "destination", "/queue/q")
package stomptest
