package cluster_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// sim is a whole cluster in a synctest bubble: real brokers and folders, with fake time and a network of pipes.
type sim struct {
	*testing.T
	machines []*machine

	mu    sync.Mutex
	cut   map[[2]string]bool // the first cannot reach the second
	pipes map[net.Conn][2]string
	log   strings.Builder
	conns sync.WaitGroup

	writes atomic.Int64 // of dialers
}

// machine is one node's folder, settings and disk. Tests change the settings while it is stopped.
type machine struct {
	free atomic.Uint64 // bytes on its disk unless that is full; 0 is plenty

	sim         *sim
	name, data  string
	peers       []string
	segmentSize int64
	level       int
	hub         *cluster.Hub
	uploader    broker.Uploader

	handoverWait time.Duration

	node    atomic.Pointer[cluster.Node]
	serving atomic.Pointer[server]

	received    atomic.Int64 // see meteredConn
	receiveTime atomic.Int64 // for each byte; a time.Duration

	dropsLarge    atomic.Bool
	cannotRelayTo atomic.Pointer[machine]

	setting       atomic.Int64
	clockError    atomic.Int64 // a time.Duration
	syncTime      atomic.Int64 // of the member file; a time.Duration
	logSyncTime   atomic.Int64 // of the log's files
	silentUntil   atomic.Int64 // see silence
	full, failing atomic.Bool
	hung          atomic.Pointer[chan struct{}] // syncs wait until it is closed
}

// simulate runs a test with three stopped machines: a, b and c.
func simulate(t *testing.T, test func(s *sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := &sim{T: t, cut: make(map[[2]string]bool), pipes: make(map[net.Conn][2]string)}
		names := []string{"a", "b", "c"}
		for i, name := range names {
			s.machines = append(s.machines, &machine{sim: s, name: name, data: t.TempDir(), peers: names, segmentSize: int64(i+2) << 14})
		}
		defer s.end()
		test(s)
	})
}

// running is simulate for a cluster that has formed and has the queues of [machine.declare].
func running(t *testing.T, test func(s *sim)) {
	simulate(t, func(s *sim) {
		s.startAll()
		s.leader().declare()
		test(s)
	})
}

func (s *sim) startAll() {
	for _, m := range s.machines {
		m.start()
	}
	s.awaitHealthy()
}

func (s *sim) end() {
	for _, m := range s.machines {
		m.resume()
		if n := m.node.Swap(nil); n != nil {
			if err := n.Kill(); err != nil {
				s.Errorf("%s: %v", m.name, err)
			}
		}
	}
	s.conns.Wait()
	if s.Failed() {
		s.Log("\n" + s.logged())
	}
}

func (s *sim) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *sim) note(format string, args ...any) {
	fmt.Fprintf(s, "== %s %s\n", time.Now().Format("04:05.000"), fmt.Sprintf(format, args...))
}

func (s *sim) logged() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

func (s *sim) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// pass lets fake time pass.
func pass(d time.Duration) { time.Sleep(d) } // pause: the callers run in a bubble

// await lets up to a minute pass until a condition holds.
func (s *sim) await(what string, holds func() bool) {
	s.Helper()
	for start := time.Now(); !holds(); pass(25 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			for _, m := range s.machines {
				s.Logf("%s: %+v", m.name, m.status())
			}
			s.Fatalf("waited in vain for %s", what)
		}
	}
}

// awaitHealthy waits until all machines are voters and have caught up.
func (s *sim) awaitHealthy() {
	s.Helper()
	s.await("a healthy cluster", func() bool {
		return !slices.ContainsFunc(s.machines, func(m *machine) bool {
			st := m.status()
			return !st.Ready || st.MayFail != (len(s.machines)-1)/2 || len(st.Members) != len(s.machines)
		})
	})
}

// leader waits for a leader that serves.
func (s *sim) leader() (leader *machine) {
	s.Helper()
	s.await("a leader", func() bool {
		for _, m := range s.machines {
			if server := m.serving.Load(); server != nil && server.Leads() {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// others returns the machines except m.
func (s *sim) others(m *machine) []*machine {
	return slices.DeleteFunc(slices.Clone(s.machines), func(x *machine) bool { return x == m })
}

// block breaks the connections that one machine has made to another, and refuses new ones.
func (s *sim) block(from, to *machine) {
	s.mu.Lock()
	defer s.mu.Unlock()
	way := [2]string{from.name, to.name}
	s.cut[way] = true
	for pipe, of := range s.pipes {
		if of == way {
			pipe.Close()
		}
	}
}

func (s *sim) isolate(m *machine) {
	for _, other := range s.others(m) {
		s.block(m, other)
		s.block(other, m)
	}
}

func (s *sim) heal() {
	s.mu.Lock()
	defer s.mu.Unlock()
	clear(s.cut)
}

func (m *machine) dial(_ context.Context, name string) (net.Conn, error) {
	s, way := m.sim, [2]string{m.name, name}
	s.mu.Lock()
	defer s.mu.Unlock()
	var node *cluster.Node
	var to *machine
	if i := slices.IndexFunc(s.machines, func(m *machine) bool { return m.name == name }); i >= 0 {
		to, node = s.machines[i], s.machines[i].node.Load()
	}
	if node == nil || s.cut[way] {
		return nil, errors.New("unreachable")
	}
	near, far := net.Pipe()
	s.pipes[far] = way
	s.conns.Go(func() {
		node.Serve(m.name, meteredConn{far, to})
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.pipes, far)
	})
	return countedConn{delayedConn{narrowConn{meteredConn{near, m}, m}, m, to}, &s.writes}, nil
}

func (m *machine) logger() *slog.Logger {
	return slog.New(slog.NewTextHandler(m.sim, nil)).With("on", m.name)
}

func (m *machine) wall() time.Time { return time.Now().Add(time.Duration(m.clockError.Load())) }

// disk skips syncs, which no test here can observe, and injects the machine's faults.
func (m *machine) disk() wal.Disk {
	return wal.Disk{
		Datasync: func(file *os.File) error {
			if filepath.Base(file.Name()) == "member" {
				pass(time.Duration(m.syncTime.Load()))
			} else {
				pass(time.Duration(m.logSyncTime.Load()))
			}
			if hung := m.hung.Load(); hung != nil {
				<-*hung
			}
			if m.failing.Load() {
				return unix.EIO
			}
			return nil
		},
		Allocate: func(file *os.File, size int64, _ func(int64) error) error { return file.Truncate(size) },
		Free: func(string) (uint64, error) {
			if m.full.Load() {
				return 0, nil
			}
			return cmp.Or(m.free.Load(), 1<<40), nil
		},
	}
}

func (m *machine) hang() { m.hung.Store(new(make(chan struct{}))) }

func (m *machine) resume() {
	if hung := m.hung.Swap(nil); hung != nil {
		close(*hung)
	}
}

// freeLimit is the free disk space that each machine keeps.
const freeLimit = 1 << 20

func (m *machine) brokerConfig() broker.Config {
	cfg := broker.Config{
		Data: m.data, SegmentSize: m.segmentSize, CheckpointEvery: time.Second, Logger: m.logger(), Disk: m.disk(), IndexFS: store.UnsyncedFS(),
		Clock: broker.Clock{Wall: m.wall}, Uploader: m.uploader,
	}
	cfg.Alarms.DiskFree, cfg.Alarms.Sources.Free = freeLimit, cfg.Disk.Free
	return cfg
}

func (m *machine) launch() error {
	cfg := m.brokerConfig()
	node, err := cluster.Start(cluster.Config{
		Name: m.name, Peers: cluster.NewRoster(m.peers, nil), Dial: m.dial,
		Wall: m.wall, Logger: cfg.Logger, DiskFree: func() uint64 { return cfg.Alarms.DiskFree },
		Hub: m.hub, HandoverWait: m.handoverWait, Settings: m.shownSettings, RelayFaults: m.relayFaults,
		Follower: follower.Config{
			Data: m.data, SegmentSize: m.segmentSize, CheckpointEvery: time.Second,
			Logger: cfg.Logger, Disk: cfg.Disk, IndexFS: cfg.IndexFS,
		},
		Lead: func(t cluster.Takeover) (cluster.Leader, error) {
			cfg.Cluster, cfg.Clock.Start, cfg.NoFirstStart = t.Cluster, t.Now, !t.Founding
			b, err := broker.Open(cfg)
			if err != nil {
				return nil, err
			}
			return &server{Broker: b, machine: m, closing: make(chan struct{})}, nil
		},
	}.WithLevel(m.level))
	m.node.Store(node)
	return err
}

func (m *machine) start() {
	m.sim.Helper()
	m.sim.note("start %s", m.name)
	m.sim.must(m.launch())
}

// kill ends the node as a crash would, except that its files are whole.
func (m *machine) kill() {
	m.sim.Helper()
	m.sim.note("kill %s", m.name)
	m.sim.must(m.node.Swap(nil).Kill())
}

func (m *machine) stop() {
	m.sim.Helper()
	m.sim.note("stop %s", m.name)
	m.sim.must(m.node.Load().Stop())
	m.node.Store(nil)
}

// failure waits until the node has ended by itself, and returns why.
func (m *machine) failure() error {
	m.sim.Helper()
	select {
	case <-m.node.Load().Failed():
	case <-time.After(time.Minute):
		m.sim.Fatalf("%s has not ended: %+v", m.name, m.status())
	}
	return m.node.Swap(nil).Stop()
}

func (m *machine) empty() {
	m.sim.note("empty %s", m.name)
	m.sim.must(os.RemoveAll(m.data))
}

func (m *machine) status() api.ClusterStatus {
	if node := m.node.Load(); node != nil {
		return node.Status()
	}
	return api.ClusterStatus{}
}

// id returns the machine's raft id.
func (m *machine) id() string {
	for _, member := range m.status().Members {
		if member.Name == m.name && member.Up {
			return member.ID
		}
	}
	return ""
}

func (m *machine) verify() {
	m.sim.Helper()
	report, err := wal.Verify(filepath.Join(m.data, "log"))
	m.sim.must(errors.Join(err, report.Err()))
}

// awaitEqual waits until the followers have the leader's state.
func (s *sim) awaitEqual() {
	s.Helper()
	s.awaitHealthy()
	leader := s.leader()
	for _, m := range s.others(leader) {
		s.await("the digest of "+m.name, func() bool {
			want, err := leader.serving.Load().Digest()
			s.must(err)
			got, err := m.node.Load().Digest()
			if err != nil || got.LSN != want.LSN {
				return false
			}
			if found := want.Differences(&got); found != nil {
				s.Fatalf("%s differs from %s: %q", m.name, leader.name, found)
			}
			return true
		})
	}
}
