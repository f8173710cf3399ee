package broker_test

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A checkpoint moves its mark past a change, so it must have stored it, even if nothing else has changed.
func TestCheckpointStoresEachChangeOfTheTopology(t *testing.T) {
	t.Parallel()
	f, r := open(t), rand.New(rand.NewPCG(3, 4))
	f.client().durable("q")
	changes := []func(*client) error{
		func(c *client) error { return c.PauseQueue("q", true) },
		func(c *client) error { return c.PauseQueue("q", false) },
		func(c *client) error { return c.VHost().HoldClientState() },
	}
	for range testsize.Pick(5, 40, 200) {
		changes = append(changes, func(c *client) error { f.changeTopology(c, r); return nil })
	}
	for i, change := range changes {
		if err := errors.Join(f.broker.Checkpoint(), change(f.client()), f.broker.Checkpoint()); err != nil {
			t.Fatal(err)
		}
		want := f.broker.Topology()
		if f.crash(); !slices.Equal(f.broker.Topology(), want) {
			t.Errorf("change %d is lost", i)
		}
	}
}

func TestCheckpointsOfALargeTopologyStoreWhatHasChanged(t *testing.T) {
	t.Parallel()
	f, r := openWith(t, broker.Config{SegmentSize: 16 << 20, RetainBytes: 1 << 30}), rand.New(rand.NewPCG(1, 2))
	f.client().hugeTopology("huge-", 50)
	f.wantStoredChanges(0, "at first")
	for round := range testsize.Pick(1, 4, 12) {
		c := f.client()
		for step := range 3 {
			for range 20 {
				f.comeAndGo(c, r)
			}
			f.wantStoredChanges(3*round+step+1, "as clients come and go")
		}
		topology, contents := f.broker.Topology(), f.contents()
		if f.crash(); f.broker.Recovery().Rebuilt {
			t.Fatalf("round %d: the index is of no use", round)
		}
		if !slices.Equal(f.broker.Topology(), topology) || !maps.EqualFunc(f.contents(), contents, slices.Equal) {
			t.Fatalf("round %d: queues, bindings or messages are others after a crash", round)
		}
		f.wantStoredChanges(3*round+3, "after a start that has found no more")
	}
	for why, do := range map[string]func(){
		"after a change of another kind": func() { f.client().durableExchange("x", "topic") },
		"after many changes":             func() { f.client().hugeTopology("more-", 20) },
		"after a stop":                   f.restart,
		"after a replay of changes":      func() { f.client().durable("in the log alone"); f.crash() },
	} {
		f.client().durable(why)
		if f.storedChanges() == 0 {
			t.Errorf("no changes are stored, to be merged %s", why)
		}
		do()
		f.wantStoredChanges(0, why)
	}
}

// comeAndGo makes a random change of the kinds that a checkpoint can store alone. Names are used again.
func (f *fixture) comeAndGo(c *client, r *rand.Rand) {
	f.Helper()
	name, key := fmt.Sprint("device-", r.IntN(12)), fmt.Sprint("to.", r.IntN(3))
	var err error
	switch r.IntN(6) {
	case 0:
		_, err = c.DeleteQueue(name, false, false)
	case 1:
		_, err = c.DeleteQueue(fmt.Sprint("huge-", r.IntN(10)), false, false)
	case 2:
		err = c.UnbindQueue("amq.topic", name, key, nil)
	default:
		c.durableBound("amq.topic", name, key)
		c.sendConfirmed(name, key)
	}
	if err != nil {
		f.Fatal(err)
	}
}

// storedChanges writes a checkpoint, and returns how many parts of the index's topology are changes.
func (f *fixture) storedChanges() (parts int) {
	f.Helper()
	if err := errors.Join(f.broker.Checkpoint(), f.broker.Store().Index.Objects(func(_ index.ObjectKey, value []byte) error {
		if _, changes := state.StoredEntries(value); changes {
			parts++
		}
		return nil
	})); err != nil {
		f.Fatal(err)
	}
	return parts
}

func (f *fixture) wantStoredChanges(want int, when string) {
	f.Helper()
	if got := f.storedChanges(); got != want {
		f.Fatalf("%s the index has %d parts with changes, want %d", when, got, want)
	}
}

func (f *fixture) contents() map[segment.QueueID][]segment.LSN {
	f.Helper()
	all, err := f.broker.Contents()
	if err != nil {
		f.Fatal(err)
	}
	return all
}
