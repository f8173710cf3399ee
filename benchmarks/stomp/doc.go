// Command stomp measures the CPU time that a running broker takes for a message over STOMP.
//
//	go run ./benchmarks/stomp -address 127.0.0.1:61613 -pid 4711
//
// One client sends persistent messages of 1 KiB, each with a receipt. Another receives them in a goroutine, and acks each.
package main
