package broker_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// declaredMeanwhile counts the queues that another client declares during a large change, from the time that begun
// returns true until change returns. A waiting client gets the topology lock at the change's next pause.
func declaredMeanwhile(f *coretest.Fixture, change func() error, begun func() bool) (n int) {
	f.Helper()
	c := f.Client()
	done := make(chan error, 1)
	go func() { done <- change() }()
	for {
		select {
		case err := <-done:
			if err != nil {
				f.Fatal(err)
			}
			return n
		default:
			if begun() {
				c.Queue(topology.QueueDeclaration{Name: fmt.Sprint("meanwhile.", n)}) // it may exist already
				n++
			}
		}
	}
}

// Another client gets at least leastTurns turns if the topology is locked for at most 256 of the queues at a time. The tests
// are serial, because that client needs a free CPU.
const (
	heldQueues = 3000
	leastTurns = 8
)

func TestOthersDeclareWhileQueuesGetTheirRules(t *testing.T) { // POL-04
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20, Sync: wal.SyncOS})
	idle(f, heldQueues)
	vh := f.Host()
	most := 0
	for i := int64(1); i <= 20 && most < leastTurns; i++ { // on a busy machine the other client may not run at all meanwhile
		most = max(most, declaredMeanwhile(f, func() error {
			return vh.SetPolicy(policy.Policy{Name: "p", Priority: i, Pattern: ".*", Definition: map[string]any{"max-length": int64(7)}})
		}, func() bool { p := vh.Policies(false); return len(p) > 0 && p[0].Priority == i }))
	}
	if most < leastTurns {
		t.Errorf("others have declared %d queues meanwhile", most)
	}
	c := f.Client()
	for _, name := range []string{"millrace-bench.idle.0", fmt.Sprint("millrace-bench.idle.", heldQueues-1), "meanwhile.0"} {
		c.Send(name, "1", "2", "3", "4", "5", "6", "7", "8")
		coretest.Want(t, "left in "+name, c.Ready(name), 7)
	}
}

func TestOthersDeclareWhileDefinitionsAreBroughtAbout(t *testing.T) {
	d, most := coretest.ParseDefinitions(t, coretest.ManyQueues(heldQueues)), 0
	var c *coretest.Client
	for round := 0; round < 20 && most < leastTurns; round++ { // as above
		f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20, Sync: wal.SyncOS})
		c = f.Client()
		most = max(most, declaredMeanwhile(f, func() error { return f.Broker.ApplyDefinitions(d, nil) }, func() bool { return c.Exists("idle.0") }))
	}
	if most < leastTurns {
		t.Errorf("others have declared %d queues meanwhile", most)
	}
	if !c.Stage(c.Ch, "x", fmt.Sprint("key.", heldQueues-1), coretest.Persistent, "m") {
		t.Error("a binding is missing")
	}
}

func TestOthersDeclareWhileBindingsAreRemoved(t *testing.T) { // QUEUE-13, EXCH-10, EXCH-11
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20, Sync: wal.SyncOS})
	for name, remove := range map[string]func(*coretest.Client) error{
		"queue": func(c *coretest.Client) error {
			_, err := c.DeleteQueue("bound", false, true)
			return err
		},
		"exclusive queue": func(c *coretest.Client) error {
			c.Disconnect()
			return nil
		},
		"exchange": func(c *coretest.Client) error { return c.DeleteExchange("x", false) },
	} {
		most := 0
		for round := 0; round < 20 && most < leastTurns; round++ { // as above
			c, other := f.Client(), f.Client()
			c.Queue(topology.QueueDeclaration{Name: "bound", Exclusive: name == "exclusive queue"})
			c.Exchange(topology.ExchangeDeclaration{Name: "x", Type: "topic", Durable: true, AutoDelete: true})
			for i := range heldQueues {
				c.Bind("x", "bound", fmt.Sprint("key.", i))
			}
			gone := func() bool {
				return other.DeclareExchange(topology.ExchangeDeclaration{Name: "x", Passive: true}) != nil
			}
			most = max(most, declaredMeanwhile(f, func() error { return remove(c) }, gone))
			if !gone() {
				t.Errorf("%s: the exchange has not deleted itself with its last binding", name)
			}
		}
		if most < leastTurns {
			t.Errorf("%s: others have declared %d queues meanwhile", name, most)
		}
	}
}
