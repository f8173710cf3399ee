package broker_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/feedtest"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Each control changes the leader's state without a record.
func TestDigestsCatchAChangeWithoutARecord(t *testing.T) {
	t.Parallel()
	empty := func(vh *broker.VHost, q *queue.Queue) {
		vh.LockQueues()
		defer vh.UnlockQuiet()
		q.Settled(1, 1<<40)
	}
	for reported, breakRule := range map[string]func(*coretest.Fixture, *broker.VHost){
		"Name:q Purpose:consumers": func(_ *coretest.Fixture, vh *broker.VHost) { empty(vh, vh.QueueNamed("q")) },
		"Purpose:client-state": func(_ *coretest.Fixture, vh *broker.VHost) {
			empty(vh, vh.Topology.Holding[state.HoldingKey{Purpose: queue.ForClientState}])
		},
		"topology:": func(_ *coretest.Fixture, vh *broker.VHost) { vh.QueueNamed("q").Pause(true) },
		"streams:": func(_ *coretest.Fixture, vh *broker.VHost) {
			vh.QueueNamed("s").AsStream().Change(&queue.StreamState{Places: map[string]uint64{"tag": 1}})
		},
		"access:": func(f *coretest.Fixture, _ *broker.VHost) {
			_ = f.Broker.Control().Apply(access.PutUser{User: access.User{Name: "unlogged"}})
		},
	} {
		t.Run(reported, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			r, c := follow(f), holdState(f)
			c.Queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
			c.Ch.Remember("key", []byte("value"))
			c.Send(c.Durable("q"), "m")
			r.compare()
			breakRule(f, c.VHost())
			err := r.differences()
			if !errors.Is(err, feedtest.ErrDigestsDiffer) || !strings.Contains(err.Error(), reported) || strings.Count(err.Error(), "\n") != 1 {
				t.Errorf("got %v", err)
			}
		})
	}
}

// The leader's log says once that a consumer may get all that comes. That must outlast the follower's restart, and end with the leader's.
func TestFollowerKnowsWhatMayHaveBeenDelivered(t *testing.T) {
	t.Parallel()
	for leaderRestarts, left := range map[bool]string{false: "a+ b+", true: "a+ b+ c"} {
		f := coretest.Open(t)
		r, c := follow(f), f.Client()
		c.Send(c.Durable("q"), "a")
		c.MustConsume("q", queue.Consumer{Tag: "c"})
		coretest.Want(t, "delivered", c.Received(1), "a")
		r.compare()
		r.stop()
		r.start()
		c.Send("q", "b")
		c.SendTransient("q", "transient")
		coretest.Want(t, "delivered", c.Received(2), "b transient")
		if leaderRestarts {
			f.Crash()
			f.Client().Send("q", "c")
			r.connect()
		}
		r.compare()
		coretest.Want(t, "on the follower", r.promote(broker.Clock{}).Client().Drain("q"), left)
	}
}

// The leader lowers the horizon of an empty queue to 0 at its start, and no snapshot states that.
func TestStartRecordEndsAnOpenHorizon(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r, c := follow(f), f.Client()
	c.MustConsume(c.Durable("q"), queue.Consumer{Tag: "c"})
	f.Crash()
	f.Client().Send("q", "new")
	r.connect()
	r.compare()
	coretest.Want(t, "on the follower", r.promote(broker.Clock{}).Client().Drain("q"), "new")
}

func TestUndoOnAPromotedFollowerRestoresNoTransientMessage(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30})
	r, c := follow(f), f.Client()
	c.Send(c.Durable("q"), "first")
	c.SendTransient("q", "transient")
	c.Send("q", "last")
	r.compare()
	c = r.promote(broker.Clock{}).Client()
	_, err := c.Purge("q")
	r.leader.Succeeds(err)
	_, err = c.Undo(past.Query{Queue: "q"}, false)
	r.leader.Succeeds(err)
	coretest.Want(t, "restored", c.Drain("q"), "first last")
}

func TestFollowerUpdatesDeadlinesAndExpiresNothing(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r, c := follow(f), f.Client()
	ttl := func(name string) {
		r.leader.Succeeds(c.SetPolicy(policy.Policy{Name: name, Pattern: name, Definition: map[string]any{"message-ttl": time.Hour.Milliseconds()}}))
	}
	ttl("freed")
	c.Send(c.Durable("freed"), "stays")
	ttl("limited")
	c.Send(c.Durable("limited"), "goes")
	c.Send(c.Durable("spared"), "stays")
	ttl("spared")
	r.leader.Succeeds(c.DeletePolicy("freed", false))
	r.compare()
	promoted := r.promote(broker.Clock{Wall: func() time.Time { return time.Now().Add(2 * time.Hour) }}).Client()
	f.Eventually("expiry", func() bool { return promoted.Ready("limited") == 0 })
	coretest.Want(t, "without a TTL", promoted.Drain("freed"), "stays")
	coretest.Want(t, "older than its TTL", promoted.Drain("spared"), "stays")
}

func TestFollowerThatIsTooFarBehindStartsFromABackup(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10})
	late, c := follow(f), f.Client()
	c.Durable("q")
	f.Eventually("a retired file", func() bool {
		c.Send("q", strings.Repeat("x", 8<<10))
		_, err := c.Take("q", c.Ch, true)
		c.Received(1)
		late.leader.Succeeds(errors.Join(err, f.Broker.Internals().Store.Checkpoints.Write()))
		return f.Broker.Log().First() > 1
	})
	if err := late.feed.CatchUp(); !errors.Is(err, wal.ErrGone) || late.Applied() != 0 {
		t.Errorf("an empty follower came to record %d: %v", late.Applied(), err)
	}

	c.Send("q", "before")
	c.SendTransient("q", "transient")
	late.leader.Succeeds(f.Broker.Internals().Store.Checkpoints.Write())
	folder := filepath.Join(t.TempDir(), "backup")
	_, err := f.Broker.Backup(t.Context(), folder)
	late.leader.Succeeds(err)
	r := followIn(f, folder)
	c.Send("q", "after")
	r.compare()

	// Once a broker has written to the folder, it is no longer a follower's.
	promoted := r.promote(broker.Clock{})
	coretest.Want(t, "on the follower", strings.ReplaceAll(promoted.Client().Drain("q"), "+", ""), "before after")
	promoted.Stop()
	c.Send("q", strings.Split(strings.Repeat("m", 50), "")...)
	diverged, err := follower.Open(r.cfg)
	r.leader.Succeeds(err)
	defer diverged.Close()
	if _, err := feedtest.New(diverged, f.Config.Data); !errors.Is(err, wal.ErrDiverged) {
		t.Errorf("following again: %v", err)
	}
}

func TestFollowerSkipsNoDamagedRecord(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r, c := follow(f), f.Client()
	c.Send(c.Durable("q"), "to be damaged", "next")
	r.compare()
	r.stop()
	path := filepath.Join(r.cfg.Data, "log", filepath.Base(f.Broker.Log().Segments()[0].Path))
	data, err := os.ReadFile(path)
	r.leader.Succeeds(err)
	r.leader.Succeeds(os.WriteFile(path, []byte(strings.Replace(string(data), "to be", "it is", 1)), 0o600))
	coretest.LoseIndex(r.cfg.Data)
	if opened, err := follower.Open(r.cfg); err == nil {
		opened.Close()
		t.Error("the follower has opened a damaged log")
	} else if !strings.Contains(err.Error(), "must not skip any") {
		t.Error(err)
	}
}

func TestFollowerWithAFullDiskFallsBehindUntilItHasRoom(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r, c := follow(f), f.Client()
	c.Send(c.Durable("q"), "before")
	r.compare()
	applied := r.Applied()
	r.full.Store(true)
	c.Send("q", "meanwhile")
	if err := r.feed.CatchUp(); !errors.Is(err, wal.ErrFull) || r.Applied() != applied {
		t.Errorf("from record %d to %d on a full disk: %v", applied, r.Applied(), err)
	}
	r.full.Store(false)
	r.compare()
}

// No queue needs the purged messages, and they lie below the history floor. The follower must keep them as long as the leader may undo.
func TestFollowerKeepsWhatTheLeaderMayRestore(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 64 << 10})
	r, c := follow(f), f.Client()
	c.Durable("q")
	for range 40 {
		c.Send("q", strings.Repeat("x", 6<<10))
		r.catchUp()
	}
	r.leader.Succeeds(f.Broker.Internals().Store.Checkpoints.Write())
	_, err := c.Purge("q")
	r.leader.Succeeds(err)
	r.compare()
	r.stop() // its last checkpoint retires all that it may
	r.start()
	_, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
	r.leader.Succeeds(err)
	r.compare()
	coretest.Want(t, "on the follower", len(strings.Fields(r.promote(broker.Clock{}).Client().Drain("q"))), 40)
}

func TestFeedRunsBesideTheLeader(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10})
	r, c := follow(f), f.Client()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.feed.Run(ctx, time.Millisecond) }()
	c.Durable("q")
	for i := range 300 {
		c.Send("q", strings.Repeat("x", 1000))
		if i%100 == 0 {
			r.compare()
		}
	}
	f.Eventually("the last record", func() bool { return r.Applied() == f.Broker.Log().Last() })
	cancel()
	r.leader.Succeeds(<-ended)
	r.compare()
}

// churn leaves nothing behind but one small message.
func churn(r *replica, c *coretest.Client, round int) {
	f, name := r.leader, fmt.Sprint("round", round)
	r.leader.Succeeds(f.Broker.ChangeAccess(
		access.PutVHost{VHost: access.VHost{Name: name}}, access.PutUser{User: access.User{Name: name}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: name, Configure: ".*", Write: ".*", Read: ".*"}},
	))
	guest := f.ClientOf(f.User("guest", "guest"), name)
	guest.Send(guest.Durable("q"), "goes with its host")
	guest.Disconnect()
	r.leader.Succeeds(f.Broker.ChangeAccess(access.DeleteVHost{Name: name}, access.DeleteUser{Name: name}))
	for i := range 10 {
		q := c.Queue(topology.QueueDeclaration{Name: fmt.Sprint(name, i), Durable: i%2 == 0, Arguments: amqp.Table{"x-expires": 3_600_000}})
		c.Send(q, "goes with its queue")
		_, err := c.DeleteQueue(q, false, false)
		r.leader.Succeeds(err)
	}
	body := strings.Repeat("x", 2<<10)
	c.SendTransient("durable", body, body)
	c.Send("not durable", body, body)
	c.Ch.Remember("key", []byte(name))
	c.Send("slow", "stays")
	r.catchUp()
}

func TestFollowerDiskAndMemoryStayBounded(t *testing.T) {
	t.Parallel()
	const segmentSize = 16 << 10
	f := coretest.OpenWith(t, broker.Config{SegmentSize: segmentSize, RetainBytes: 2 * segmentSize})
	r, c := follow(f), holdState(f)
	c.Durable("slow")
	c.Queue(topology.QueueDeclaration{Name: "durable", Durable: true, Arguments: amqp.Table{"x-max-length": 1}})
	c.Queue(topology.QueueDeclaration{Name: "not durable", Arguments: amqp.Table{"x-max-length": 1}})
	logBytes := func() (bytes int64) {
		reader, err := wal.OpenReader(filepath.Join(r.cfg.Data, "log"))
		r.leader.Succeeds(err)
		defer reader.Close()
		for _, file := range reader.Files() {
			bytes += max(file.Size, segment.HeaderSize)
		}
		return bytes
	}
	round := 0
	memoryAfter := func(rounds int) int {
		for range rounds {
			if round++; round%20 == 0 {
				r.leader.Succeeds(f.Broker.Internals().Store.Checkpoints.Write())
			}
			churn(r, c, round)
		}
		f.Eventually("a small log", func() bool {
			c.SendTransient("durable", strings.Repeat("x", 1<<10)) // an idle follower writes no checkpoint
			r.catchUp()
			r.leader.Succeeds(errors.Join(f.Broker.Internals().Store.Checkpoints.Write(), f.Compact()))
			r.compare()
			return logBytes() < 6*segmentSize+int64(round)*64 // each file that still awaits compaction takes memory too
		})
		closed := r.Follower
		r.stop()
		bytes := reachableBytes(reflect.ValueOf(closed), make(map[uintptr]bool))
		t.Logf("round %d: %d bytes written, %d in the log, %d in memory", round, f.Broker.Log().Written(), logBytes(), bytes)
		r.start()
		return bytes
	}
	// The index of the slow queue grows by at most 16 bytes a round. Keeping only the id of each deleted queue would take 88.
	rounds := testsize.Pick(200, 600, 4000)
	if short, long := memoryAfter(40), memoryAfter(rounds); long-short > 8<<10+16*rounds {
		t.Errorf("%d bytes of memory after 40 rounds, %d after %d", short, long, rounds)
	}
}

// reachableBytes adds up the memory that a value refers to. The size of the heap would not do, because it varies with caches that have
// their own bounds: Pebble's, and that of decompressed blocks. They are left out here.
func reachableBytes(v reflect.Value, seen map[uintptr]bool) (bytes int) {
	t := v.Type()
	switch path := t.PkgPath(); {
	case path == "sync/atomic" && strings.HasPrefix(t.Name(), "Pointer["):
		return reachableBytes(reflect.NewAt(t.Field(0).Type.Elem().Elem(), v.FieldByName("v").UnsafePointer()), seen)
	case path != "" && !strings.Contains(path, "millrace"), t.Name() == "blockCache":
		return 0
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() && !seen[v.Pointer()] {
			seen[v.Pointer()] = true
			bytes = int(t.Elem().Size()) + reachableBytes(v.Elem(), seen)
		}
	case reflect.Interface:
		if !v.IsNil() {
			bytes = reachableBytes(v.Elem(), seen)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			bytes += reachableBytes(v.Field(i), seen)
		}
	case reflect.Slice:
		bytes = v.Len() * int(t.Elem().Size())
		fallthrough
	case reflect.Array:
		for i := range v.Len() {
			bytes += reachableBytes(v.Index(i), seen)
		}
	case reflect.Map:
		for key, value := range v.Seq2() {
			bytes += int(t.Key().Size()+t.Elem().Size()) + reachableBytes(key, seen) + reachableBytes(value, seen)
		}
	case reflect.String:
		bytes = v.Len()
	}
	return bytes
}

// A restore compacts as soon as it has taken the last batch.
func TestFollowerCompactsOnlyOnceItsFullSegmentsAreSealed(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 1 << 30})
	c, r := f.Client(), follow(f)
	r.stop()
	r.cfg.Disk.Datasync = func(*os.File) error {
		time.Sleep(20 * time.Millisecond) // pause: a slow disk
		return nil
	}
	r.start()
	c.SendConfirmed(c.Durable("q"), "first")
	for range 4 {
		c.SendConfirmed("q", strings.Repeat("x", 10<<10))
	}
	r.catchUp()
	f.Succeeds(r.Compact(f.Context()))
	files := r.Log().Segments()
	for _, file := range files[:len(files)-1] {
		coretest.Want(t, file.Path+" is sealed", file.Sealed, true)
	}
}
