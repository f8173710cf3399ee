package replicas

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/wal"
)

// sim is a cluster in a synctest bubble, with real brokers and folders.
type sim struct {
	*testing.T
	dir    string
	peers  []string
	groups int

	mu    sync.Mutex
	sets  map[string]*Set
	log   strings.Builder
	conns sync.WaitGroup
	pipes map[net.Conn][2]string // with the nodes at their ends
	apart []string
}

func simulate(t *testing.T, peers string, groups int, test func(*sim)) {
	synctest.Test(t, func(t *testing.T) {
		s := &sim{T: t, dir: t.TempDir(), peers: strings.Split(peers, ""), groups: groups, sets: make(map[string]*Set), pipes: make(map[net.Conn][2]string)}
		defer func() {
			s.stop(s.peers...)
			s.conns.Wait()
			if t.Failed() {
				t.Log(s.log.String())
			}
		}()
		s.start(s.peers...)
		test(s)
	})
}

func (s *sim) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.Write(p)
}

func (s *sim) set(name string) *Set {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.sets[name]
}

func (s *sim) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *sim) path(name string, group int) string { return groupdir.Path(s.dir+"/"+name, group) }

type leader struct{ *broker.Broker }

func (leader) Serve() {}

func (l leader) Close() error {
	l.Stop()
	return l.Broker.Close()
}

func (s *sim) start(names ...string) {
	disk := wal.Disk{Datasync: func(*os.File) error { return nil }, Free: func(string) (uint64, error) { return 1 << 40, nil }}
	for _, name := range names {
		dial := func(_ context.Context, peer string) (net.Conn, error) {
			s.mu.Lock()
			defer s.mu.Unlock()
			set := s.sets[peer]
			if set == nil || s.areApartLocked(name, peer) {
				return nil, errors.New("unreachable")
			}
			near, far := net.Pipe()
			s.pipes[near] = [2]string{name, peer}
			s.conns.Go(func() { set.Serve(name, far) })
			return near, nil
		}
		set, err := Start(Config{
			Groups: s.groups, RebalanceAfter: 2 * time.Second,
			Node: cluster.Config{
				Name: name, Peers: cluster.NewRoster(s.peers, nil), Dial: dial, Logger: slog.New(slog.NewTextHandler(s, nil)).With("on", name),
				Follower: follower.Config{Data: s.path(name, 0), SegmentSize: 1 << 16, Disk: disk},
			},
			Lead: func(group int, t cluster.Takeover) (cluster.Leader, error) {
				b, err := broker.Open(broker.Config{Data: s.path(name, group), SegmentSize: 1 << 16, Disk: disk, Cluster: t.Cluster, NoFirstStart: true})
				return leader{b}, err
			},
		})
		s.must(err)
		s.mu.Lock()
		s.sets[name] = set
		s.mu.Unlock()
	}
}

func (s *sim) stop(names ...string) {
	for _, name := range names {
		if set := s.set(name); set != nil {
			if err := set.Stop(); err != nil && !cluster.HasLeft(err) {
				s.Errorf("%s: %v", name, err)
			}
			s.mu.Lock()
			delete(s.sets, name)
			s.mu.Unlock()
		}
	}
}

// separate cuts the links between the named nodes, and restores all others.
func (s *sim) separate(names ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.apart = names
	for pipe, ends := range s.pipes {
		if s.areApartLocked(ends[0], ends[1]) {
			pipe.Close()
		}
	}
}

func (s *sim) areApartLocked(a, b string) bool {
	return slices.Contains(s.apart, a) && slices.Contains(s.apart, b)
}

func pass(d time.Duration) { time.Sleep(d) } // pause: the callers run in a bubble

func (s *sim) await(check func() error) {
	s.Helper()
	for start := time.Now(); check() != nil; pass(100 * time.Millisecond) {
		if time.Since(start) > time.Minute {
			s.must(check())
		}
	}
}

// settle waits until all running nodes see all groups in their places, and have no other folders.
func (s *sim) settle(groups int) {
	s.Helper()
	s.await(func() error {
		for _, name := range s.peers {
			set := s.set(name)
			if set == nil {
				continue
			}
			status := set.Status()
			if !status.Ready || max(len(status.Groups), 1) != groups {
				return fmt.Errorf("%s: %+v", name, status)
			}
			for i, g := range status.Groups {
				leader, _ := set.Leader(i)
				_, absent := os.Stat(s.path(name, i))
				if g.Waiting != "" || g.MayFail != 1 || leader != g.Preferred || (absent == nil) != isMember(g.Members, name) {
					return fmt.Errorf("%s: %+v, %v", name, g, absent)
				}
			}
		}
		return nil
	})
}

func TestGroupsFormAndMoveAsNodesLeaveAndJoin(t *testing.T) {
	simulate(t, "abcde", 4, func(s *sim) {
		s.settle(4)
		ended, cancel := context.WithCancel(s.Context())
		cancel()
		if err := s.set("a").Remove(ended, "e"); err != cluster.ErrLeaving {
			s.Fatalf("Remove with a cancelled context returned %v, want ErrLeaving", err)
		}
		<-s.set("e").Failed()
		for group := range 4 {
			// A follower's view may be half a second old, so it is enough that one node has seen the change.
			if !slices.ContainsFunc(s.peers[:4], func(name string) bool {
				voters := voterNames(s.set(name).Status().Groups[group].Members)
				return len(voters) == 3 && !slices.Contains(voters, "e")
			}) {
				s.Errorf("e has left before it was replaced in group %d: %+v", group, s.set("a").Status().Groups[group])
			}
		}
		s.stop("e")
		s.settle(4)
		s.stop("d")
		pass(3 * time.Second)
		if err := s.set("a").Remove(s.Context(), "c"); !errors.Is(err, cluster.ErrRefused) {
			s.Fatalf("the removal of a node that a group needs: %v", err)
		}
		s.must(s.set("a").Remove(s.Context(), "d"))
		s.settle(4)
		s.must(errors.Join(os.RemoveAll(s.path("d", 0)), os.RemoveAll(s.path("e", 0))))
		s.start("d", "e")
		s.await(func() error {
			if nodes := s.set("a").first.Layout().Nodes; len(nodes) != 5 {
				return fmt.Errorf("the layout has the nodes %v", nodes)
			}
			return nil
		})
		s.settle(4)

		layout := s.set("a").first.Layout()
		group := slices.IndexFunc(layout.Groups, func(p cluster.Place) bool { return slices.Contains(p.Seats, "d") && slices.Contains(p.Seats, "e") })
		s.stop(s.peers...)
		s.start("d", "e") // group 0 has no majority
		s.await(func() error {
			if leader, _ := s.set("d").Leader(group); leader == "" || s.set("d").Status().Leader != "" || !s.set("d").Status().Ready {
				return fmt.Errorf("group %d: %+v", group, s.set("d").Status())
			}
			return nil
		})
		s.stop("e")
		pass(10 * time.Second)
		if status := s.set("d").Status(); status.Ready {
			s.Errorf("a node is ready without any leader: %+v", status)
		}
	})
}

func TestEveryNodeNamesTheLastCopyOfAGroup(t *testing.T) {
	simulate(t, "abcde", 4, func(s *sim) {
		s.settle(4)
		layout := s.set("a").first.Layout()
		group := slices.IndexFunc(layout.Groups, func(p cluster.Place) bool { return slices.Contains(p.Seats, "d") && slices.Contains(p.Seats, "e") })
		survivor := slices.Min(layout.Groups[group].Seats)
		s.stop("d", "e")
		pass(5 * time.Second)
		s.must(errors.Join(s.set("a").Remove(s.Context(), "d"), s.set("a").Remove(s.Context(), "e")))
		pass(20 * time.Second)
		for _, name := range s.peers[:3] {
			status := s.set(name).Status()
			if g := status.Groups[group]; !status.Ready || g.Leader != "" || !strings.HasSuffix(g.Waiting, "with a copy: "+survivor) {
				s.Errorf("node %s, with the last copy of group %d on %s: %+v", name, group, survivor, status)
			}
		}
		other := s.peers[(slices.Index(s.peers, survivor)+1)%3]
		s.stop(other, survivor)
		if lacking, _, _ := Lacking(s.path(other, 0)); !slices.Contains(lacking, group) || Recover(s.path(other, 0), group, false) == nil {
			s.Errorf("node %s lacks %v, or has recovered group %d without a copy", other, lacking, group)
		}
	})
}

func TestGrowthWaitsForAllNodesAndLostGroupIsNotFoundedAgain(t *testing.T) {
	simulate(t, "abc", 1, func(s *sim) {
		s.groups = 2
		for _, name := range s.peers {
			pass(2 * time.Second)
			s.settle(1)
			s.stop(name)
			s.start(name)
		}
		s.settle(2)
		s.stop(s.peers...)
		for _, name := range s.peers {
			s.must(os.RemoveAll(s.path(name, 1)))
		}
		s.start(s.peers...)
		pass(10 * time.Second)
		if g := s.set("a").Status().Groups[1]; g.Leader != "" || !strings.Contains(g.Waiting, "recover") {
			s.Fatalf("the lost group has the status %+v", g)
		}
		s.stop("c")
		s.must(Recover(s.path("c", 0), 1, true))
		s.start("c")
		s.settle(2)
	})
}

func TestGroupThatCannotFormKeepsNoNodeUnready(t *testing.T) {
	simulate(t, "abc", 2, func(s *sim) {
		for start := time.Now(); s.set("a").Count() == 1 && time.Since(start) < time.Minute; {
			pass(time.Millisecond)
		}
		founder := s.set("a").first.Layout().Groups[1].Seats[0]
		s.stop(founder)
		pass(formTime + 10*time.Second)
		for _, name := range s.peers {
			if name == founder {
				continue
			}
			if status := s.set(name).Status(); !status.Ready || status.Groups[1].Leader != "" {
				s.Errorf("want a ready node and group 1 without a leader, got %+v", status)
			}
		}
		s.start(founder)
		s.settle(2)
	})
}

func TestRecoveredFolderFoundsAllItsGroups(t *testing.T) {
	simulate(t, "abc", 3, func(s *sim) {
		s.settle(3)
		s.stop(s.peers...)
		s.must(os.RemoveAll(s.path("b", 2))) // the highest group starts empty
		s.must(errors.Join(RecoverAll(s.path("b", 0)), os.RemoveAll(s.path("a", 0)), os.RemoveAll(s.path("c", 0))))
		s.groups, s.peers = 1, strings.Split("abcd", "")
		s.start(s.peers...)
		s.settle(3)
	})
}
