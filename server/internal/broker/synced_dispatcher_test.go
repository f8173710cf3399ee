package broker_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

// slowDisk is one whose syncs can be held up.
type slowDisk struct {
	mu    sync.Mutex
	held  chan struct{} // closed when syncs may go on; nil if they may
	asked chan struct{} // of capacity 1: a sync is held up
}

func newSlowDisk() *slowDisk { return &slowDisk{asked: make(chan struct{}, 1)} }

func (d *slowDisk) disk() wal.Disk {
	return wal.Disk{Datasync: func(file *os.File) error {
		d.mu.Lock()
		held := d.held
		d.mu.Unlock()
		if held != nil && strings.HasSuffix(file.Name(), ".seg") {
			select {
			case d.asked <- struct{}{}:
			default:
			}
			<-held
		}
		return file.Sync()
	}}
}

// hold holds up all syncs until release is called, at the latest when the test ends.
func (d *slowDisk) hold(t testing.TB) (release func()) {
	held := make(chan struct{})
	d.mu.Lock()
	d.held = held
	d.mu.Unlock()
	release = sync.OnceFunc(func() {
		d.mu.Lock()
		d.held = nil
		d.mu.Unlock()
		close(held)
	})
	t.Cleanup(release)
	return release
}

// await returns when a sync is held up.
func (d *slowDisk) await(t testing.TB) {
	t.Helper()
	select {
	case <-d.asked:
	case <-time.After(coretest.Patience):
		t.Fatal("nobody asks for a sync")
	}
}

// openSlow starts a broker on a slow disk.
func openSlow(t testing.TB, level wal.Level) (*coretest.Fixture, *slowDisk) {
	disk := newSlowDisk()
	return coretest.OpenWith(t, broker.Config{Disk: disk.disk(), Sync: level}), disk
}

var afterSync = amqp.Table{"x-deliver-after-sync": true}

// opened makes sure that the queue's horizon is in the log, which is another thing to wait for.
func opened(c *coretest.Client, name string, s *broker.Session) {
	c.F.Helper()
	c.MustConsume(name, queue.Consumer{Tag: name, NoAck: true, Session: s.Session})
	c.Send(name, "first")
	coretest.Want(c.F, "the first", c.Received(1), "first")
}

func TestDeliveryWaitsForTheSync(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name     string
		declared topology.QueueDeclaration
		message  amqp.Properties
	}{
		{"persistent", topology.QueueDeclaration{Durable: true}, coretest.Persistent},
		{"transient message", topology.QueueDeclaration{Durable: true}, amqp.Properties{}},
		{"transient queue", topology.QueueDeclaration{}, coretest.Persistent},
		{"quorum", topology.QueueDeclaration{Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum"}}, amqp.Properties{}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f, disk := openSlow(t, wal.SyncDisk)
			c, other := f.Client(), f.Client()
			d := test.declared
			d.Name = "q"
			arguments := amqp.Table{"x-deliver-after-sync": true}
			for key, value := range d.Arguments {
				arguments[key] = value
			}
			d.Arguments = arguments
			c.Queue(d)
			opened(c, "q", c.Ch)
			other.Durable("other")
			opened(other, "other", other.Ch)

			release := disk.hold(t)
			for _, body := range []string{"a", "b"} {
				other.Stage(other.Ch, "", "q", test.message, body) // nobody waits for a confirm
				other.Stage(other.Ch, "", "other", test.message, body)
				other.MustFlush()
			}
			coretest.Want(t, "a queue that does not wait", other.Received(2), "a b")
			coretest.Want(t, "before the sync", c.Described(c.Sink.Take()), "")
			disk.await(t) // though it is the consumer only who wants it
			coretest.Want(t, "during the sync", c.Described(c.Sink.Take()), "")
			coretest.Want(t, "ready", c.Ready("q"), 2)
			release()
			coretest.Want(t, "after the sync", c.Received(2), "a b")
		})
	}
}

func TestGetWaitsForTheSync(t *testing.T) {
	t.Parallel()
	f, disk := openSlow(t, wal.SyncDisk)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: afterSync})
	c.Send("q", "first")
	coretest.Want(t, "first", c.Drain("q"), "first")
	release := disk.hold(t)
	c.SendTransient("q", "second")
	type answer struct {
		found bool
		err   error
	}
	answers := make(chan answer, 1)
	go func() {
		found, err := c.Take("q", c.Ch, true)
		answers <- answer{found, err}
	}()
	disk.await(t)
	select {
	case a := <-answers:
		t.Errorf("answer before the sync: %+v", a)
	default:
	}
	release()
	coretest.Want(t, "answer", <-answers, answer{true, nil})
	coretest.Want(t, "message", c.Received(1), "second")
}

// With --sync os a message is safe as far as that goes when it is written.
func TestDeliveryWaitsForNothingAtLevelOS(t *testing.T) {
	t.Parallel()
	f, disk := openSlow(t, wal.SyncOS)
	f.Config.Replicate = nil // only a single node has nobody else to wait for
	f.Restart()
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: afterSync})
	opened(c, "q", c.Ch)
	disk.hold(t)
	c.Send("q", "a", "b")
	coretest.Want(t, "with the flush", c.Described(c.Sink.Take()), "a b")
}

func TestWhatWasStoredIsSyncedAtTheNextStart(t *testing.T) {
	t.Parallel()
	for name, again := range map[string]func(f *coretest.Fixture){
		"restart": (*coretest.Fixture).Restart,
		"crash":   func(f *coretest.Fixture) { f.Crash() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, disk := openSlow(t, wal.SyncDisk)
			c := f.Client()
			c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: afterSync})
			c.SendConfirmed("q", "a")
			c.Send("q", "b")
			again(f)
			c = f.Client()
			c.MustConsume("q", queue.Consumer{Tag: "c"})
			c.Send("q", "c")
			coretest.Want(t, "deliveries", strings.ReplaceAll(c.Received(3), "+", ""), "a b c")
			release := disk.hold(t)
			c.Send("q", "d")
			coretest.Want(t, "what is new waits", c.Described(c.Sink.Take()), "")
			release()
			coretest.Want(t, "after the sync", c.Received(1), "d")
		})
	}
}

// A dead letter is a record of its own.
func TestDeadLetterWaitsForItsOwnSync(t *testing.T) {
	t.Parallel()
	f, disk := openSlow(t, wal.SyncDisk)
	c, undertaken := f.Client(), f.Client()
	c.Queue(topology.QueueDeclaration{Name: "letters", Durable: true, Arguments: afterSync})
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{
		"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "letters",
	}})
	opened(undertaken, "letters", undertaken.Ch)
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	c.SendConfirmed("q", "m")
	tag := sinkTag(c)
	release := disk.hold(t)
	c.Ch.Settle(0, tag, false, queue.Rejected)
	c.MustFlush()
	c.AwaitReady("letters", 1)
	coretest.Want(t, "before the sync", undertaken.Described(undertaken.Sink.Take()), "")
	release()
	coretest.Want(t, "after the sync", undertaken.Received(1), "m")
}

// sinkTag waits for one delivery and returns its tag.
func sinkTag(c *coretest.Client) queue.Tag {
	c.F.Helper()
	c.Sink.Await(c.F, "a delivery", func() bool { return len(c.Sink.Mu.Deliveries) == 1 })
	d := c.Sink.Take()[0]
	c.Outlet.Sent(1, int64(d.Size))
	return d.Tag
}

// POL-04
func TestPolicyMakesDeliveriesWaitForTheSync(t *testing.T) {
	t.Parallel()
	f, disk := openSlow(t, wal.SyncDisk)
	c := f.Client()
	c.Durable("q")
	opened(c, "q", c.Ch)
	f.OperatorPolicy("^q$", amqp.Table{"deliver-after-sync": true})
	release := disk.hold(t)
	c.Send("q", "a", "b")
	coretest.Want(t, "with the policy", c.Described(c.Sink.Take()), "")
	dropped := make(chan error, 1)
	go func() { dropped <- f.Host().DeletePolicy("^q$", true) }() // which waits for its own sync
	coretest.Want(t, "without it", c.Received(2), "a b")
	c.Send("q", "c")
	coretest.Want(t, "without it", c.Received(1), "c")
	release()
	if err := <-dropped; err != nil {
		t.Error(err)
	}
}

func TestQueuesOfAllHostsFollowTheSync(t *testing.T) {
	t.Parallel()
	f, disk := openSlow(t, wal.SyncDisk)
	changeAccess(f, coretest.PutHost("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
	here, there := f.Client(), f.ClientOf(f.User("guest", "guest"), "v")
	for _, c := range []*coretest.Client{here, there} {
		c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: afterSync})
		opened(c, "q", c.Ch)
	}
	release := disk.hold(t)
	for range 3 {
		here.Send("q", "m")
		there.Send("q", "m")
	}
	release()
	coretest.Want(t, "in the one", here.Received(3), "m m m")
	coretest.Want(t, "in the other", there.Received(3), "m m m")
}

func TestConfirmedMessageIsNotOvertakenByALowerPriority(t *testing.T) {
	t.Parallel()
	f, _ := openSlow(t, wal.SyncDisk)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Arguments: amqp.Table{"x-deliver-after-sync": true, "x-max-priority": int64(9)}})
	c.Durable("other")
	c.Send("q", "low")
	c.SendConfirmed("other", "a")
	coretest.Want(t, "a get, which tells the queues what is synced", c.Drain("other"), "a")
	c.Post("", "q", amqp.Properties{Priority: 5}, "high")
	c.SendConfirmed("other", "b")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	coretest.Want(t, "deliveries", c.Received(2), "high low")
}
