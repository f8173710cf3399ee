// Package failover has a test that takes stock clients through changes of leader. internal/dev/clients/run starts it with the clients that are
// installed.
//
// Each client program gets the addresses of the three nodes as its last arguments, and runs until it is killed. It publishes the numbers
// from 1 upwards, repeats those that were not confirmed, and consumes its own messages. It prints "confirmed N" when all numbers up to N
// are confirmed, and "received N" before it acknowledges a message. The test does all the checking.
package failover
