package jms

import (
	"bytes"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

var classpath = flag.String("jms.classpath", "", "the jars of Qpid JMS; records the transcripts again")

// record runs the scenarios in one JVM, each through a recorder to a broker of its own.
func record(t *testing.T, scenarios []string) {
	java := exec.CommandContext(t.Context(), "java", "-cp", *classpath, "Scenarios.java")
	recorders := map[string]*recorder{}
	for _, scenario := range scenarios {
		r := startRecorder(t, startBroker(t))
		recorders[scenario] = r
		java.Args = append(java.Args, scenario+"="+r.listener.Addr().String())
	}
	output, err := java.CombinedOutput()
	for scenario, r := range recorders {
		transcript := r.stop()
		if bytes.Contains(output, []byte("ok   "+scenario+"\n")) {
			version := regexp.MustCompile(`:version="(.*?)"`).FindStringSubmatch(transcript)[1]
			head := fmt.Sprintf("# Qpid JMS %s running %s of Scenarios.java, recorded by -jms.classpath. See ../doc.go.\n", version, scenario)
			check(t, os.WriteFile(transcriptOf(scenario), []byte(head+transcript), 0o644))
		}
	}
	if err != nil {
		t.Fatalf("java: %v\n%s", err, output)
	}
}

// A recorder is a proxy that writes down each frame before it forwards it.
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
	for {
		frame, err := readFrame(from)
		if err != nil {
			return
		}
		r.write(conn, fromClient, frame)
		if _, err := to.Write(frame); err != nil {
			return
		}
	}
}

func (r *recorder) write(conn int, fromClient bool, frame []byte) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.start == 0 {
		r.mu.start = time.Now().UnixMilli()
	}
	for _, l := range r.mu.lines(conn, fromClient, frame) {
		fmt.Fprintln(&r.mu.transcript, l)
		if !fromClient {
			continue
		}
		if again, err := r.mu.frame(l); err != nil || !bytes.Equal(again, frame) {
			r.t.Errorf("the notation cannot express this frame: %v\n%s\nsent    %x\nencoded %x", err, l, frame, again)
		}
	}
}

// stop waits for the connections to end, and returns the transcript.
func (r *recorder) stop() string {
	r.listener.Close()
	r.running.Wait()
	return r.mu.transcript.String()
}
