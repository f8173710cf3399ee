package simtest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Sim is a cluster of machines. If its test fails, it prints the log of all nodes.
type Sim struct {
	*testing.T
	Machines []*Machine

	// A test may change these while no machine starts or is promoted.
	Groups         int           // how many raft groups they ask for; 0 means 1
	RetainTime     time.Duration // their history
	MaxHistoryTime time.Duration // the bound on that
	PowerCuts      bool          // their disks note what is unsynced, for CutPower; the test must not change their files
	Promoted       func(*Server) // called before a new leader serves; may be nil

	Writes     atomic.Int64 // on the dialing ends of all connections
	Promotions atomic.Int64 // that were compared with a fresh start

	network    network
	goroutines sync.WaitGroup

	log struct {
		sync.Mutex
		strings.Builder
	}
}

// Run runs a test in a bubble, with three stopped machines: a, b and c.
func Run(t *testing.T, test func(s *Sim)) { RunOn(t, "abc", test) }

// RunOn is Run with a machine for each letter of names.
func RunOn(t *testing.T, names string, test func(s *Sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := New(t, names)
		defer s.End()
		test(s)
	})
}

// Running is Run for a cluster that has formed and has the queues of [Machine.Declare].
func Running(t *testing.T, test func(s *Sim)) {
	Run(t, func(s *Sim) {
		s.StartAll()
		s.Leader().Declare()
		test(s)
	})
}

// New returns a stopped machine for each letter of names. The caller provides the bubble, and must call End.
func New(t *testing.T, names string) *Sim {
	s, peers := &Sim{T: t}, strings.Split(names, "")
	for _, name := range peers {
		s.Add(name, peers)
	}
	return s
}

// Add adds a stopped machine. Neighbours get different segment sizes.
func (s *Sim) Add(name string, peers []string) *Machine {
	m := &Machine{Sim: s, Name: name, Data: filepath.Join(s.TempDir(), "data"), Peers: peers, SegmentSize: int64(len(s.Machines)%3+2) << 14}
	s.network.add(m)
	s.Machines = append(s.Machines, m)
	return m
}

// Machine returns the machine with a name.
func (s *Sim) Machine(name string) *Machine {
	return s.Machines[slices.IndexFunc(s.Machines, func(m *Machine) bool { return m.Name == name })]
}

// Others returns the machines except m.
func (s *Sim) Others(m *Machine) []*Machine {
	return slices.DeleteFunc(slices.Clone(s.Machines), func(x *Machine) bool { return x == m })
}

// StartAll starts all machines, and waits until the cluster is healthy.
func (s *Sim) StartAll() {
	s.Helper()
	for _, m := range s.Machines {
		m.Start()
	}
	s.AwaitHealthy()
}

// Go runs fn in a goroutine, for which End waits after it has killed the nodes.
func (s *Sim) Go(fn func()) { s.goroutines.Go(fn) }

// End kills all nodes.
func (s *Sim) End() {
	for _, m := range s.Machines {
		m.Resume()
		if err := m.kill(); err != nil {
			s.Errorf("%s: %v", m.Name, err)
		}
	}
	s.goroutines.Wait()
	if s.Failed() {
		s.Log("\n" + s.Logged())
	}
}

// Write adds to the log of all nodes.
func (s *Sim) Write(p []byte) (int, error) {
	s.log.Lock()
	defer s.log.Unlock()
	return s.log.Write(p)
}

// Note adds a line with the fake time to the log.
func (s *Sim) Note(format string, args ...any) {
	fmt.Fprintf(s, "== %s %s\n", time.Now().Format("04:05.000"), fmt.Sprintf(format, args...))
}

// Logged returns the log of all nodes.
func (s *Sim) Logged() string {
	s.log.Lock()
	defer s.log.Unlock()
	return s.log.String()
}

// Must ends the test if err is not nil.
func (s *Sim) Must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// WantError ends the test unless the text of err contains all parts.
func (s *Sim) WantError(err error, parts ...string) {
	s.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(err), part) {
			s.Fatalf("the error is %q, want it to contain %q", fmt.Sprint(err), part)
		}
	}
}

// Pass lets fake time pass.
func Pass(d time.Duration) { time.Sleep(d) }

// Await lets up to a minute pass until a condition holds.
func (s *Sim) Await(what string, holds func() bool) {
	s.Helper()
	for start := time.Now(); !holds(); Pass(25 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			for _, m := range s.Machines {
				if set := m.Set(); set != nil {
					s.Logf("%s: %+v", m.Name, set.Status())
				}
			}
			s.Fatalf("waited in vain for %s", what)
		}
	}
}

// AwaitLogged waits until some node has logged a text.
func (s *Sim) AwaitLogged(text string) {
	s.Helper()
	s.Await(text, func() bool { return strings.Contains(s.Logged(), text) })
}

// AwaitHealthy waits until all voters have caught up. With one group, all machines must be voters.
func (s *Sim) AwaitHealthy() {
	s.Helper()
	s.Await("a healthy cluster", func() bool {
		return !slices.ContainsFunc(s.Machines, func(m *Machine) bool { return !m.isHealthy() })
	})
}

func (m *Machine) isHealthy() bool {
	s := m.Sim
	if s.Groups <= 1 || m.Set() == nil {
		st := m.Status()
		return st.Ready && st.MayFail == (len(s.Machines)-1)/2 && len(st.Members) == len(s.Machines)
	}
	st := m.Set().Status()
	return st.Ready && len(st.Groups) == s.Groups && len(st.Members) == len(s.Machines) &&
		!slices.ContainsFunc(st.Groups, func(g api.GroupStatus) bool { return g.Waiting != "" || g.MayFail != 1 })
}

// Leader waits for a leader that serves group 0.
func (s *Sim) Leader() *Machine {
	s.Helper()
	return s.LeaderOf(0)
}

// LeaderOf waits for a leader that serves a group.
func (s *Sim) LeaderOf(group int) (leader *Machine) {
	s.Helper()
	s.Await(fmt.Sprint("a leader of group ", group), func() bool {
		for _, m := range s.Machines {
			if server := m.ServingGroup(group); server != nil && server.Leads() {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// AwaitEqual waits until the cluster is healthy, and all followers have their leaders' states.
func (s *Sim) AwaitEqual() {
	s.Helper()
	s.AwaitHealthy()
	for group := range max(s.Groups, 1) {
		for _, m := range s.Machines {
			s.Await(fmt.Sprintf("the digest of group %d on %s", group, m.Name), func() bool { return m.hasLeadersState(group) })
		}
	}
}

// hasLeadersState ends the test if the states differ at the same record.
func (m *Machine) hasLeadersState(group int) bool {
	s := m.Sim
	leader, node := s.LeaderOf(group), m.Set().Node(group)
	if leader == m || node == nil {
		return true
	}
	var want state.Digest
	err := leader.ConnectGroup(group, func(c *Client) (err error) {
		want, err = c.Server.Digest()
		return err
	})
	got, failed := node.Internals().Digest()
	if err != nil || failed != nil || got.LSN != want.LSN {
		return false
	}
	if found := want.Differences(&got); found != nil {
		s.Fatalf("%s differs from %s in group %d: %q", m.Name, leader.Name, group, found)
	}
	return true
}
