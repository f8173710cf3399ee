package directory

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// network connects the views of the nodes a, b and c.
type network struct {
	t *testing.T

	mu    sync.Mutex
	views map[string]*View
	stop  map[string]func()
	cut   map[[2]string]bool
	// frozen has the nodes that neither answer nor refuse, and when each froze.
	frozen map[string]time.Time
	asked  int
	bytes  int
}

var names = []string{"a", "b", "c"}

func newNetwork(t *testing.T) *network {
	n := &network{t: t, views: make(map[string]*View), stop: make(map[string]func()), cut: make(map[[2]string]bool)}
	n.frozen = make(map[string]time.Time)
	for _, name := range names {
		n.start(name)
	}
	return n
}

// start starts a node with an empty view, in place of the one that runs.
func (n *network) start(name string) *View {
	if stop := n.stop[name]; stop != nil {
		stop()
	}
	v := New(Config{
		Peers: slices.DeleteFunc(slices.Clone(names), func(other string) bool { return other == name }), Cluster: func() string { return "id" },
		Ask: func(ctx context.Context, to string, text []byte) ([]byte, error) { return n.ask(ctx, name, to, text) },
		Up:  n.up, Logger: slog.New(slog.DiscardHandler),
	})
	n.mu.Lock()
	n.views[name] = v
	n.mu.Unlock()
	ctx, cancel := context.WithCancel(n.t.Context())
	n.stop[name] = cancel
	go v.Run(ctx)
	return v
}

func (n *network) ask(ctx context.Context, from, to string, text []byte) ([]byte, error) {
	n.mu.Lock()
	v, cut := n.views[to], n.cut[[2]string{from, to}] || n.cut[[2]string{to, from}]
	_, frozen := n.frozen[to]
	n.asked++
	n.bytes += len(text)
	n.mu.Unlock()
	if frozen {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	if v == nil || cut {
		return nil, errors.New("connection refused")
	}
	return v.Answer(ctx, from, text)
}

// downAfter is how long the cluster takes to find a frozen node down.
const downAfter = 3 * time.Second

func (n *network) up() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		since, frozen := n.frozen[name]
		return frozen && time.Since(since) >= downAfter
	})
}

func (n *network) freeze(name string) {
	n.stop[name]()
	n.mu.Lock()
	defer n.mu.Unlock()
	n.frozen[name] = time.Now()
}

func (n *network) setCut(cut bool, from string, to ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, other := range to {
		n.cut[[2]string{from, other}] = cut
	}
}

func (n *network) traffic() (asked, bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.asked, n.bytes
}

// spread spreads a revision from node a, and gives up after ten seconds.
func (n *network) spread(s *access.State, leaders ...string) error {
	ctx, cancel := context.WithTimeout(n.t.Context(), 10*time.Second)
	defer cancel()
	return n.views["a"].Spread(ctx, s, func(node string) bool { return slices.Contains(leaders, node) })
}

// settle lets all retries happen.
func settle() {
	time.Sleep(5 * time.Second)
	synctest.Wait()
}

// revision returns a directory with the virtual hosts h1 to hN, each in the group of its number.
func revision(cluster string, n int) *access.State {
	changes := []access.Change{access.NoteDirectory{Revision: access.Revision{Cluster: cluster, Record: uint64(n)}}}
	for i := 1; i <= n; i++ {
		changes = append(changes, access.PutVHost{VHost: access.VHost{Name: fmt.Sprint("h", i), ID: uint32(i), Group: i}})
	}
	s, _ := new(access.State).With(changes...)
	return s
}

func wantRevision(t *testing.T, v *View, record int) {
	t.Helper()
	if group, _ := v.GroupOf(fmt.Sprint("h", record)); v.revision().Record != uint64(record) || group != record {
		t.Errorf("the view has revision %v and group %d, want %d", v.revision(), group, record)
	}
}

// slowGroup follows a view, and takes three seconds to commit each copy.
func slowGroup(t *testing.T, v *View) (holds func() uint64) {
	var mu sync.Mutex
	var record uint64
	wait, err := v.Follow(t.Context(), func(s *access.State) error {
		<-time.After(3 * time.Second) // pause: the callers are in a synctest bubble
		mu.Lock()
		defer mu.Unlock()
		record = s.Revision().Record
		return nil
	})
	t.Cleanup(wait)
	if err != nil {
		t.Fatal(err)
	}
	return func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return record
	}
}

func TestSpreadWaitsForTheGroupsOfAllNodes(t *testing.T) {
	for _, leader := range names {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t)
			n.views["a"].Offer(revision("id", 1))
			holds := slowGroup(t, n.views[leader])
			if err := n.spread(revision("id", 2)); err != nil || holds() != 2 {
				t.Errorf("error %v; the group on node %s holds revision %d", err, leader, holds())
			}
		})
	}
}

func TestSpreadWaitsForAnUnreachableNodeOnlyIfItLeads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.setCut(true, "c", "a", "b")
		if err := n.spread(revision("id", 1)); err != nil {
			t.Error(err)
		}
		if err := n.spread(revision("id", 2), "c"); !errors.Is(err, ErrNotHeld) {
			t.Errorf("error %v, want ErrNotHeld", err)
		}
		n.setCut(false, "c", "b")
		settle()
		wantRevision(t, n.views["c"], 2) // by way of b
	})
}

func TestSpreadWaitsForAFrozenNodeOnlyUntilItIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		settle()
		n.freeze("c")
		for i, want := range []time.Duration{downAfter, 0} {
			began := time.Now()
			if err := n.spread(revision("id", i+1)); err != nil || time.Since(began) != want {
				t.Errorf("change %d: error %v after %v, want none after %v", i+1, err, time.Since(began), want)
			}
		}
	})
}

func TestSpreadWaitsForAFrozenLeaderUntilItIsReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const replacedAfter = 5 * time.Second
		n := newNetwork(t)
		settle()
		n.freeze("c")
		began := time.Now()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		err := n.views["a"].Spread(ctx, revision("id", 1), func(node string) bool { return node == "c" && time.Since(began) < replacedAfter })
		if err != nil || time.Since(began) != replacedAfter {
			t.Errorf("error %v after %v, want none after %v", err, time.Since(began), replacedAfter)
		}
	})
}

func TestSpreadFailsIfAGroupCannotStoreTheChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.views["a"].Offer(revision("id", 1))
		wait, err := n.views["b"].Follow(t.Context(), func(s *access.State) error {
			if s.Revision().Record > 1 {
				return errors.New("the disk is full")
			}
			return nil
		})
		t.Cleanup(wait)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.spread(revision("id", 2)); !errors.Is(err, ErrNotHeld) {
			t.Errorf("error %v, want ErrNotHeld", err)
		}
	})
}

func TestAnyGroupsCopyRestoresTheViewsAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		settle()
		n.views["a"].Offer(revision("another cluster", 9))
		if n.views["a"].Control() != nil {
			t.Error("the view took the directory of another cluster")
		}
		n.views["b"].Offer(revision("id", 3).In(2))
		n.views["c"].Offer(revision("id", 2).In(1))
		settle()
		restarted := n.start("b")
		restarted.Refresh(t.Context(), "a")
		wantRevision(t, restarted, 3)
		wantRevision(t, n.views["c"], 3)
	})
}

func TestNodesSendOnlyDifferencesAndThenSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t)
		n.views["a"].Offer(revision("id", 1000))
		settle()
		_, before := n.traffic()
		if err := n.spread(revision("id", 1001)); err != nil {
			t.Fatal(err)
		}
		settle()
		asked, bytes := n.traffic()
		if bytes-before > 8<<10 {
			t.Errorf("one new virtual host took %d bytes", bytes-before)
		}
		settle()
		if later, _ := n.traffic(); later != asked {
			t.Errorf("idle nodes asked %d times", later-asked)
		}
	})
}

func FuzzAnswer(f *testing.F) {
	s := revision("id", 2)
	seed, _ := json.Marshal(message{Has: s.Revision(), Changes: Encode(access.Diff(new(access.State), s))})
	f.Add(seed)
	f.Add([]byte(`{"has":{"Cluster":"id","Record":1},"changes":["AA=="]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		v := New(Config{Cluster: func() string { return "id" }})
		if _, err := v.Answer(t.Context(), "a", text); err != nil && v.Control() != nil {
			t.Errorf("a refused message (%v) has changed the view", err)
		}
	})
}
