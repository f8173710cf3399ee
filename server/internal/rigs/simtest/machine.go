package simtest

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/cluster/replicas"
	"github.com/millrace-mq/millrace/server/internal/rigs/powercut"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// Machine is one node's folder, settings and disk. Methods that take no group mean group 0.
type Machine struct {
	Sim  *Sim
	Name string

	// A test may change these while the machine is stopped.
	Data         string
	Peers        []string
	SegmentSize  int64
	Level        int // the highest feature level that it knows; 0 is this build's
	Hub          *cluster.Hub
	Uploader     broker.Uploader
	Cold         tiering.Target
	HandoverWait time.Duration
	NeverAcks    bool // its brokers act as if a consumer never acked
	// ConsumerTimeout is that of its brokers. Its followers have the default, as if the setting had been reloaded.
	ConsumerTimeout time.Duration

	// A test may change these at any time.
	Free          atomic.Uint64 // bytes on its disk unless that is Full; 0 is plenty
	Full, Failing atomic.Bool   // its disk has no room; its syncs fail
	SyncTime      atomic.Int64  // of the member file; a time.Duration
	LogSyncTime   atomic.Int64  // of other files, except the index; a time.Duration
	ClockError    atomic.Int64  // a time.Duration
	Setting       atomic.Int64  // shown to the other nodes as "setting"
	Received      atomic.Int64  // bytes, without heartbeats and reports
	ReceiveTime   atomic.Int64  // for each of those bytes; a time.Duration
	DropsLarge    atomic.Bool   // it cannot send a LargePacket
	SkipsReplays  atomic.Bool   // its promotions are not compared with a fresh start, because the test damages its log or measures reads
	CannotRelayTo atomic.Pointer[Machine]

	disk *powercut.Disk // nil without Sim.PowerCuts; owned by the test's goroutine
	off  atomic.Bool    // its power is cut, and it has not been killed yet

	set         atomic.Pointer[replicas.Set]
	serving     [groupdir.Max]atomic.Pointer[Server]
	silentUntil atomic.Int64                  // see Silence
	hung        atomic.Pointer[chan struct{}] // syncs wait until it is closed
}

// Set returns the machine's replicas, or nil while it is stopped.
func (m *Machine) Set() *replicas.Set { return m.set.Load() }

// Node returns the machine's replica of group 0, or nil while it is stopped.
func (m *Machine) Node() *cluster.Node {
	if set := m.Set(); set != nil {
		return set.Node(0)
	}
	return nil
}

// Serving returns the broker that admits clients, or nil.
func (m *Machine) Serving() *Server { return m.ServingGroup(0) }

// ServingGroup is Serving for any group.
func (m *Machine) ServingGroup(group int) *Server { return m.serving[group].Load() }

// Folder returns the data folder of a group.
func (m *Machine) Folder(group int) string { return groupdir.Path(m.Data, group) }

// Status returns the node's status, which is zero while it is stopped.
func (m *Machine) Status() api.ClusterStatus {
	if node := m.Node(); node != nil {
		return node.Status()
	}
	return api.ClusterStatus{}
}

// ID returns the machine's raft id.
func (m *Machine) ID() string {
	for _, member := range m.Status().Members {
		if member.Name == m.Name && member.Up {
			return member.ID
		}
	}
	return ""
}

// Start starts the node.
func (m *Machine) Start() {
	m.Sim.Helper()
	m.Sim.Note("start %s", m.Name)
	m.Sim.Must(m.Launch())
}

// Launch is Start for a node that may refuse to start.
func (m *Machine) Launch() error {
	if m.Sim.PowerCuts && m.disk == nil {
		m.disk = powercut.New(m.Sim, m.Data)
	}
	cfg := m.brokerConfig()
	node := cluster.Config{
		Name: m.Name, Peers: cluster.NewRoster(m.Peers, nil), Dial: m.dial,
		Wall: m.wall, Logger: cfg.Logger, DiskFree: func() uint64 { return FreeLimit },
		Hub: m.Hub, HandoverWait: m.HandoverWait, Settings: m.shownSettings, RelayFaults: m.relayFaults,
		Follower: follower.Config{
			Data: m.Data, SegmentSize: m.SegmentSize, CheckpointEvery: cfg.CheckpointEvery,
			Logger: cfg.Logger, Disk: cfg.Disk, IndexFS: cfg.IndexFS,
		},
	}
	set, err := replicas.Start(replicas.Config{
		Node: node.WithLevel(m.Level), Groups: m.Sim.Groups, RebalanceAfter: 2 * time.Second,
		Lead: func(group int, t cluster.Takeover) (cluster.Leader, error) { return m.lead(cfg, group, t) },
	})
	m.set.Store(set)
	return err
}

func (m *Machine) brokerConfig() broker.Config {
	cfg := broker.Config{
		Data: m.Data, SegmentSize: m.SegmentSize, CheckpointEvery: time.Second, Disk: m.Disk(), IndexFS: store.UnsyncedFS(),
		Logger: slog.New(slog.NewTextHandler(m.Sim, nil)).With("on", m.Name), Clock: broker.Clock{Wall: m.wall}, Uploader: m.Uploader,
	}
	if m.disk != nil {
		cfg.IndexFS = m.disk.Index()
	}
	cfg.RetainTime, cfg.ConsumerTimeout, cfg.Cold = m.Sim.RetainTime, m.ConsumerTimeout, m.Cold
	cfg.MaxHistoryTime = m.Sim.MaxHistoryTime
	cfg.Alarms.DiskFree, cfg.Alarms.Sources.Free = FreeLimit, cfg.Disk.Free
	return cfg
}

// lead opens a group's folder as a broker. There is no directory, so each group has its own user and virtual host.
func (m *Machine) lead(cfg broker.Config, group int, t cluster.Takeover) (cluster.Leader, error) {
	cfg.Cluster, cfg.Clock.Start, cfg.NoFirstStart = t.Cluster, t.Now, !t.Founding
	if group > 0 {
		cfg.Data, cfg.Logger = groupdir.Path(cfg.Data, group), cfg.Logger.With("group", group)
	}
	var fresh string
	if !m.SkipsReplays.Load() {
		var err error
		if fresh, err = m.copyLog(cfg.Data); err != nil {
			return nil, err
		}
		defer os.RemoveAll(fresh)
	}
	b, err := broker.Open(cfg)
	if err != nil {
		return nil, err
	}
	s := &Server{Broker: b, Machine: m, Group: group, Term: t.Cluster.Member().Term, closing: make(chan struct{})}
	if promoted := m.Sim.Promoted; promoted != nil {
		promoted(s)
	}
	if fresh == "" {
		return s, nil
	}
	if err := s.compareWithFreshStart(fresh); err != nil {
		m.Sim.Errorf("%s, promoted in term %d of group %d: %v", m.Name, s.Term, group, err)
	}
	return s, nil
}

func (m *Machine) wall() time.Time { return time.Now().Add(time.Duration(m.ClockError.Load())) }

func (m *Machine) shownSettings() map[string]string {
	return map[string]string{"setting": fmt.Sprint(m.Setting.Load())}
}

func (m *Machine) relayFaults() map[string]string {
	if to := m.CannotRelayTo.Load(); to != nil {
		return map[string]string{to.Name: "refused"}
	}
	return nil
}

// Kill ends the node without a handover, and leaves its files whole.
func (m *Machine) Kill() {
	m.Sim.Helper()
	m.Sim.Note("kill %s", m.Name)
	m.Sim.Must(m.kill())
}

func (m *Machine) kill() error {
	set := m.set.Swap(nil)
	if set == nil {
		return nil
	}
	for group := range groupdir.Max {
		if node := set.Node(group); node != nil {
			node.Internals().Kill()
		}
	}
	return set.Stop()
}

// Stop ends the node as SIGTERM does.
func (m *Machine) Stop() {
	m.Sim.Helper()
	m.Sim.Note("stop %s", m.Name)
	err := m.Set().Stop()
	m.set.Store(nil)
	m.Sim.Must(err)
}

// Failure waits until the node has ended by itself, and returns why.
func (m *Machine) Failure() error {
	m.Sim.Helper()
	select {
	case <-m.Set().Failed():
	case <-time.After(time.Minute):
		m.Sim.Fatalf("%s has not ended: %+v", m.Name, m.Status())
	}
	return m.set.Swap(nil).Stop()
}

// Empty deletes the data folder of a stopped machine.
func (m *Machine) Empty() {
	m.Sim.Note("empty %s", m.Name)
	m.releaseDisk()
	m.Sim.Must(os.RemoveAll(m.Data))
}

// Verify checks the log files of all groups.
func (m *Machine) Verify() {
	m.Sim.Helper()
	groups, err := groupdir.List(m.Data)
	m.Sim.Must(err)
	for _, group := range groups {
		report, err := wal.Verify(filepath.Join(m.Folder(group), "log"))
		m.Sim.Must(errors.Join(err, report.Err()))
	}
}
