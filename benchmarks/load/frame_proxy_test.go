package load

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"time"
)

// frameEditor returns the bytes that a proxy passes on instead of a frame. Calls do not overlap.
type frameEditor func(frame []byte, toBroker bool, client net.Conn) []byte

// startFrameProxy returns the address of a proxy. size returns the size of the first frame, or 0 if that is not known yet.
func startFrameProxy(t *testing.T, target string, size func([]byte) int, edit frameEditor) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	var mu sync.Mutex
	forward := func(from, to, client net.Conn) {
		defer to.Close()
		frames := bufio.NewScanner(from)
		frames.Split(func(input []byte, _ bool) (int, []byte, error) {
			if n := size(input); n > 0 && n <= len(input) {
				return n, bytes.Clone(input[:n]), nil
			}
			return 0, nil, nil
		})
		for frames.Scan() {
			mu.Lock()
			out := edit(frames.Bytes(), from == client, client)
			mu.Unlock()
			_, _ = to.Write(out) // the other direction notices a closed connection
		}
	}
	go func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			broker, err := net.Dial("tcp", target)
			if err != nil {
				client.Close()
				continue
			}
			go forward(client, broker, client)
			go forward(broker, client, client)
		}
	}()
	return listener.Addr().String()
}

const smallCount = 20

// smallRun publishes one message at a time, whose body is only its stamp.
func smallRun(reconnect bool) *Measurement {
	w := Base()
	w.Messages, w.Size, w.Window, w.Reconnect = smallCount, Bytes(stampSize), 1, reconnect
	return &Measurement{Workload: w, Patience: 1500 * time.Millisecond}
}

// lastSequence returns the sequence number of the message of smallRun that ends a frame.
func lastSequence(frame []byte) int { return int(parseStamp(frame[len(frame)-stampSize:]).sequence) }

func onlyResult(t *testing.T, m *Measurement) (Result, error) {
	t.Helper()
	results, err := m.Run(t.Context())
	if len(results) != 1 {
		t.Fatalf("%d results: %v", len(results), err)
	}
	return results[0], err
}

func wantFindings(t *testing.T, r Result, err error, want findings) {
	t.Helper()
	if got := (findings{r.Faults, r.Fates}); got != want {
		t.Errorf("got %+v, want %+v; the error is %v", got, want, err)
	}
}

// interruptSoon interrupts a long run after its first second.
func interruptSoon(t *testing.T, m *Measurement) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	m.Workload.Messages, m.Workload.Rate, m.Ticks = 10_000, 100, func(Tick) { cancel() }
	if results, err := m.Run(ctx); !errors.Is(err, context.Canceled) || len(results) != 1 || results[0].Failed() {
		t.Errorf("%v: %+v", err, results)
	}
}
