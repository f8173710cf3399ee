package transcript

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
)

// A Recorder is a proxy that records each frame before it forwards it.
type Recorder struct {
	t        *testing.T
	listener net.Listener
	running  sync.WaitGroup

	mu       sync.Mutex // guards text and the calls of Decode
	protocol Protocol
	text     strings.Builder
}

// StartRecorder starts an empty broker, and a recorder in front of it. It needs a new Protocol.
func StartRecorder(t *testing.T, protocol Protocol) *Recorder {
	address := startBroker(t)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	r := &Recorder{t: t, listener: listener, protocol: protocol}
	r.running.Go(func() {
		for id := 1; ; id++ {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			broker, err := net.Dial("tcp", address)
			if err != nil {
				t.Error(err)
				return
			}
			r.running.Go(func() { r.forward(id, true, client, broker) })
			r.running.Go(func() { r.forward(id, false, broker, client) })
		}
	})
	return r
}

func (r *Recorder) forward(conn int, fromClient bool, from, to net.Conn) {
	defer to.Close()
	for {
		frame, err := r.protocol.ReadFrame(from)
		if err != nil {
			return
		}
		r.write(conn, fromClient, frame)
		if _, err := to.Write(frame); err != nil {
			return
		}
	}
}

func (r *Recorder) write(conn int, fromClient bool, frame []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines, err := r.protocol.Decode(conn, fromClient, frame)
	for _, l := range lines {
		fmt.Fprintln(&r.text, l)
	}
	if err != nil {
		r.t.Errorf("frame %x: %v", frame, err)
	}
}

// Address returns the host:port to which the client must connect.
func (r *Recorder) Address() string { return r.listener.Addr().String() }

// Stop waits for the connections to end, and returns the transcript.
func (r *Recorder) Stop() string {
	r.listener.Close()
	r.running.Wait()
	return r.text.String()
}
