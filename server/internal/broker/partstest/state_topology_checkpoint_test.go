package partstest_test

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
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A checkpoint moves its mark past a change, so it must have stored it, even if nothing else has changed.
func TestCheckpointStoresEachChangeOfTheTopology(t *testing.T) {
	t.Parallel()
	f, r := coretest.Open(t), rand.New(rand.NewPCG(3, 4))
	f.Client().Durable("q")
	changes := []func(*coretest.Client) error{
		func(c *coretest.Client) error { return c.PauseQueue("q", true) },
		func(c *coretest.Client) error { return c.PauseQueue("q", false) },
		func(c *coretest.Client) error { return c.VHost().HoldClientState() },
	}
	for range testsize.Pick(5, 40, 200) {
		changes = append(changes, func(c *coretest.Client) error { changeTopology(f, c, r); return nil })
	}
	for i, change := range changes {
		if err := errors.Join(f.Broker.Internals().Store.Checkpoints.Write(), change(f.Client()), f.Broker.Internals().Store.Checkpoints.Write()); err != nil {
			t.Fatal(err)
		}
		want := f.TopologyEntries()
		f.Crash()
		if !slices.Equal(f.TopologyEntries(), want) {
			t.Errorf("change %d is lost", i)
		}
	}
}

func TestCheckpointsOfALargeTopologyStoreWhatHasChanged(t *testing.T) {
	t.Parallel()
	f, r := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 20, RetainBytes: 1 << 30}), rand.New(rand.NewPCG(1, 2))
	hugeTopology(f.Client(), "huge-", 50)
	wantStoredChanges(f, 0, "at first")
	for round := range testsize.Pick(1, 4, 12) {
		c := f.Client()
		for step := range 3 {
			for range 20 {
				comeAndGo(f, c, r)
			}
			wantStoredChanges(f, 3*round+step+1, "as clients come and go")
		}
		topology, contents := f.TopologyEntries(), queueContents(f)
		f.Crash()
		if f.Broker.Recovery().Rebuilt {
			t.Fatalf("round %d: the index is of no use", round)
		}
		if !slices.Equal(f.TopologyEntries(), topology) || !maps.EqualFunc(queueContents(f), contents, slices.Equal) {
			t.Fatalf("round %d: queues, bindings or messages are others after a crash", round)
		}
		wantStoredChanges(f, 3*round+3, "after a start that has found no more")
	}
	for why, do := range map[string]func(){
		"after a change of another kind": func() { f.Client().DurableExchange("x", "topic") },
		"after many changes":             func() { hugeTopology(f.Client(), "more-", 20) },
		"after a stop":                   f.Restart,
		"after a replay of changes":      func() { f.Client().Durable("in the log alone"); f.Crash() },
	} {
		f.Client().Durable(why)
		if storedChanges(f) == 0 {
			t.Errorf("no changes are stored, to be merged %s", why)
		}
		do()
		wantStoredChanges(f, 0, why)
	}
}

// comeAndGo makes a random change of the kinds that a checkpoint can store alone. Names are used again.
func comeAndGo(f *coretest.Fixture, c *coretest.Client, r *rand.Rand) {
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
		c.DurableBound("amq.topic", name, key)
		c.SendConfirmed(name, key)
	}
	if err != nil {
		f.Fatal(err)
	}
}

// storedChanges writes a checkpoint, and returns how many parts of the index's topology are changes.
func storedChanges(f *coretest.Fixture) (parts int) {
	f.Helper()
	if err := errors.Join(f.Broker.Internals().Store.Checkpoints.Write(), f.Broker.Internals().Store.Index.Objects(func(_ index.ObjectKey, value []byte) error {
		if _, changes := state.StoredEntries(value); changes {
			parts++
		}
		return nil
	})); err != nil {
		f.Fatal(err)
	}
	return parts
}

func wantStoredChanges(f *coretest.Fixture, want int, when string) {
	f.Helper()
	if got := storedChanges(f); got != want {
		f.Fatalf("%s the index has %d parts with changes, want %d", when, got, want)
	}
}

func queueContents(f *coretest.Fixture) map[segment.QueueID][]segment.LSN {
	f.Helper()
	all, err := f.Contents()
	if err != nil {
		f.Fatal(err)
	}
	return all
}
