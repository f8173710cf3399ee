package mosquittohash

import "testing"

func TestSlowHashesTakeTurns(t *testing.T) {
	defer func(original chan struct{}) { slowHashes = original }(slowHashes)
	slowHashes = make(chan struct{}) // a semaphore without room: the test takes the other end of each operation
	(&Hash{iterations: quickIterations, salt: []byte("salt")}).Verify("quick hashes do not wait")
	done := make(chan bool)
	go func() { done <- (&Hash{iterations: quickIterations + 1, salt: []byte("salt")}).Verify("x") }()
	select {
	case <-slowHashes:
		slowHashes <- struct{}{}
		<-done
	case <-done:
		t.Error("the hash was computed without a turn")
	}
}
