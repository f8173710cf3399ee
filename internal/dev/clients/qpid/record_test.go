package qpid

import (
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"
)

var (
	toRecord = flag.String("qpid.record", "", "the scenarios to record, separated by commas")
	command  = flag.String("qpid.run", "", "the command that runs a scenario; it gets the scenario's name and host:port as further arguments")
)

// record runs a scenario through a recorder to a broker of its own.
func record(t *testing.T, scenario string) {
	r := startRecorder(t, startBroker(t))
	args := append(strings.Fields(*command), scenario, r.listener.Addr().String())
	output, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	transcript := r.stop()
	if err != nil || t.Failed() {
		t.Fatalf("%v\n%s\n%s", err, transcript, output)
	}
	head := fmt.Sprintf("# The scenario %s, recorded by -qpid.record. See ../doc.go.\n", scenario)
	check(t, os.WriteFile("testdata/"+scenario+".txt", []byte(head+transcript), 0o644))
}

// A recorder is a proxy that writes down each assembly before it forwards it.
type recorder struct {
	t        *testing.T
	listener net.Listener
	running  sync.WaitGroup

	mu struct {
		sync.Mutex
		translator
		transcript strings.Builder
	}
}

func startRecorder(t *testing.T, address string) *recorder {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	r := &recorder{t: t, listener: listener}
	r.mu.translator = translator{}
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

func (r *recorder) forward(conn int, fromClient bool, from, to net.Conn) {
	defer to.Close()
	for s := newStream(from); ; {
		a, raw, err := s.next()
		if err != nil {
			return
		}
		r.mu.Lock()
		lines, err := r.mu.lines(conn, fromClient, a, raw)
		for _, l := range lines {
			fmt.Fprintln(&r.mu.transcript, l)
		}
		r.mu.Unlock()
		if err != nil {
			r.t.Errorf("%x: %v", raw, err)
		}
		if _, err := to.Write(raw); err != nil {
			return
		}
	}
}

// stop waits for the connections to end, and returns the transcript.
func (r *recorder) stop() string {
	r.listener.Close()
	r.running.Wait()
	return r.mu.transcript.String()
}
