// Package stompwire encodes and decodes the frames of STOMP 1.0 to 1.2 (https://stomp.github.io). It does no I/O and starts no goroutines.
//
//	input = input[stompwire.Heartbeats(input):]
//	size, err := splitter.Measure(input) // 0 until the frame is complete
//	err = frame.Parse(input[:size], escaped)
package stompwire
