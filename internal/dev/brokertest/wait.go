package brokertest

import (
	"testing"
	"time"
)

// Received is the result of a channel receive: a value, or the close of the channel.
type Received[T any] struct {
	Value  T
	closed bool
}

// Await waits for the next event on a channel.
func Await[T any](t testing.TB, what string, events <-chan T) Received[T] {
	t.Helper()
	select {
	case value, ok := <-events:
		return Received[T]{Value: value, closed: !ok}
	case <-time.After(Timeout):
		t.Fatalf("no %s in time", what)
		return Received[T]{}
	}
}

// Eventually polls a condition that no event announces. It fails the test if the condition is still false after Timeout.
func Eventually(t testing.TB, what string, done func() bool) {
	t.Helper()
	EventuallyWithin(t, Timeout, what, done)
}

// EventuallyWithin is Eventually with another timeout.
func EventuallyWithin(t testing.TB, timeout time.Duration, what string, done func() bool) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("%s: not in time", what)
		}
	}
}

// LetRealTimePass sleeps. It is for tests in which the time itself matters, such as a measurement of an idle broker or
// a client that is slow on purpose. To wait for the broker to do something, use Await or Eventually.
func LetRealTimePass(d time.Duration) { time.Sleep(d) }
