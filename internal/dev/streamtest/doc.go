// Package streamtest is the scripted client of the stream protocol. Its methods fail the test instead of returning errors, and it starts no
// goroutines.
//
//	c := streamtest.Dial(t, address, "/")
//	c.Must(wire.DeclarePublisher, uint8(0), "", "events")
//	c.Publish(streamtest.Numbered(0, 10)...)
package streamtest
