// Package transcript records the traffic between a client and the broker, and replays it in tests that then need no client.
//
// A [Recorder] is a proxy in front of an empty broker. [Replay] plays the client's side against another empty broker, and compares the
// answers with the recorded ones. Both brokers run in the test's process. A [Protocol] converts between frames and text.
//
// Each line of a transcript has the number of the connection, a dot, the channel, ">" from the client or "<" from the broker, and the
// protocol's text. A line that begins with "#" is a comment.
//
//	1.1 > detach(handle=0 closed=true)
//
// Replay sends a client's line once all the broker's lines above it have arrived. The broker's lines must keep their order within a lane,
// such as a link, but not between lanes. A missing, different or extra line fails the test.
//
// A recorder runs one goroutine that accepts connections, and two for each connection.
package transcript
