package rig

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// AnyPort is a listen address that lets the kernel choose a port.
const AnyPort = "127.0.0.1:0"

// stopTimeout limits a shutdown. Tests rely on it to notice one that waits for a client or a login service, which takes a minute.
const stopTimeout = 30 * time.Second

// Options say what to start. Nodes, Process and FakeTime exclude each other.
type Options struct {
	Config server.Config

	// Nodes is the size of a cluster. Its nodes are named a, b, c and so on, and each gets an empty data folder. Zero means a single node.
	Nodes int

	// Process runs the binary, so that the test can kill it. Flags then replace Config, except for its data folder, and only the ports
	// for AMQP, MQTT and HTTP are open. The package's TestMain must call [brokertest.Main].
	Process bool
	Flags   []string

	// FakeTime is for a test in a synctest bubble. The server accepts no connections, because a goroutine that waits for a socket stops
	// fake time. So it has no API, and [Endpoints.Dial] returns a pipe.
	FakeTime bool
}

// Server is a single node or a member of a cluster. Changes to its Config apply at its next start.
type Server struct {
	*server.Server // nil before the start, and for a process
	Endpoints
	Options

	Cluster Cluster            // all nodes, or nil for a single node
	Running *brokertest.Broker // the latest process, if the options ask for one
	T       testing.TB         // the test that has started the server

	shutdown func() error
}

// Start starts a server that stops when the test ends. For a cluster it starts all nodes and returns the first, without waiting for a leader.
func Start(t testing.TB, o Options) *Server {
	t.Helper()
	s := New(t, o)
	if s.Cluster == nil {
		s.Start(t)
	}
	s.Cluster.Start(t)
	return s
}

// New is like Start, but starts nothing, so that the test can first change each node.
func New(t testing.TB, o Options) *Server {
	t.Helper()
	if o.Nodes > 0 && (o.Process || o.FakeTime) || o.Process && o.FakeTime {
		t.Fatal("Nodes, Process and FakeTime exclude each other; see the packages brokertest and simtest for such clusters")
	}
	o.setDefaults()
	if o.Nodes > 0 {
		return newCluster(t, o)[0]
	}
	if o.Config.Data == "" {
		o.Config.Data = t.TempDir()
	}
	return &Server{Options: o}
}

// Open starts a single node that several tests share. The data folder must be set, and the caller must call Shutdown.
func Open(cfg server.Config) (*Server, error) {
	s := &Server{Options: Options{Config: cfg}}
	s.setDefaults()
	return s, s.open()
}

func (o *Options) setDefaults() {
	c := &o.Config
	c.SegmentSize, c.Listen = cmp.Or(c.SegmentSize, 1<<20), cmp.Or(c.Listen, AnyPort)
	if !o.FakeTime {
		for _, address := range []*string{&c.HTTPListen, &c.MQTT.Listen, &c.STOMP.Listen, &c.Stream.Listen} {
			*address = cmp.Or(*address, AnyPort)
		}
	}
}

// Start starts a server that is not running, on new ports. It stops when the test ends, and the test fails unless that stop is clean.
func (s *Server) Start(t testing.TB) {
	t.Helper()
	s.T = t
	if s.Process {
		s.launch(t)
		return
	}
	Must(t, s.open())
	shutdown := s.shutdown
	t.Cleanup(func() {
		if err := shutdown(); err != nil {
			t.Errorf("shutdown: %v", err)
		}
	})
}

func (s *Server) open() error {
	opened, err := server.Open(s.Config)
	if err != nil {
		return err
	}
	ports := opened.Listeners()
	s.Server, s.Endpoints = opened, Endpoints{AMQP: first(ports["amqp"]), MQTT: first(ports["mqtt"]), HTTP: first(ports["http"])}
	served := make(chan error, 1)
	if s.FakeTime {
		s.pipes = &pipes{server: opened}
		close(served)
	} else {
		go func() { served <- opened.Serve() }()
	}
	s.shutdown = sync.OnceValue(func() error {
		stopped := make(chan error, 1)
		go func() { stopped <- errors.Join(opened.Shutdown(), <-served) }()
		select {
		case err := <-stopped:
			return err
		case <-time.After(stopTimeout):
			return fmt.Errorf("the server has not stopped after %v", stopTimeout)
		}
	})
	return nil
}

func first(addresses []net.Addr) string {
	if len(addresses) == 0 {
		return ""
	}
	return addresses[0].String()
}

// launch starts the binary. Package brokertest stops it when the test ends, and verifies its log.
func (s *Server) launch(t testing.TB) {
	t.Helper()
	p := brokertest.Start(t, s.Config.Data, append([]string{"--http", AnyPort, "--mqtt", AnyPort}, s.Flags...)...)
	s.Running = p
	s.Endpoints = Endpoints{AMQP: p.Address(t), MQTT: p.Announced(t, "MQTT on"), HTTP: p.Announced(t, "management API on")}
	s.shutdown = func() error { return Want("the exit code", p.Stop(), 0) }
}

// Shutdown stops the server cleanly and waits for it. Later calls return the first result.
func (s *Server) Shutdown() error { return s.shutdown() }

// Stop is like Shutdown, but reports an error to the test. Any goroutine may call it.
func (s *Server) Stop() {
	if err := s.Shutdown(); err != nil {
		s.T.Errorf("shutdown: %v", err)
	}
}

// Restart stops a single node, and returns another on its data folder.
func (s *Server) Restart(t testing.TB) *Server {
	t.Helper()
	Must(t, s.Shutdown())
	next := &Server{Options: s.Options}
	next.Start(t)
	return next
}
