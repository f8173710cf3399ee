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

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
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
	for reported, breakRule := range map[string]func(*fixture, *broker.VHost){
		"Name:q Purpose:consumers": func(_ *fixture, vh *broker.VHost) { empty(vh, vh.QueueNamed("q")) },
		"Purpose:client-state": func(_ *fixture, vh *broker.VHost) {
			empty(vh, vh.Topology.Holding[state.HoldingKey{Purpose: queue.ForClientState}])
		},
		"topology:": func(_ *fixture, vh *broker.VHost) { vh.QueueNamed("q").Pause(true) },
		"streams:": func(_ *fixture, vh *broker.VHost) {
			vh.QueueNamed("s").AsStream().Change(&queue.StreamState{Places: map[string]uint64{"tag": 1}})
		},
		"access:": func(f *fixture, _ *broker.VHost) {
			_ = f.broker.Control().Apply(access.PutUser{User: access.User{Name: "unlogged"}})
		},
	} {
		t.Run(reported, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			r, c := f.follow(), f.holdState()
			c.queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
			c.ch.Remember("key", []byte("value"))
			c.send(c.durable("q"), "m")
			r.compare()
			breakRule(f, c.VHost())
			err := r.differences()
			if !errors.Is(err, follower.ErrDigestsDiffer) || !strings.Contains(err.Error(), reported) || strings.Count(err.Error(), "\n") != 1 {
				t.Errorf("got %v", err)
			}
		})
	}
}

// The leader's log says once that a consumer may get all that comes. That must outlast the follower's restart, and end with the leader's.
func TestFollowerKnowsWhatMayHaveBeenDelivered(t *testing.T) {
	t.Parallel()
	for leaderRestarts, left := range map[bool]string{false: "a+ b+", true: "a+ b+ c"} {
		f := open(t)
		r, c := f.follow(), f.client()
		c.send(c.durable("q"), "a")
		c.consume("q", queue.Consumer{Tag: "c"})
		want(t, "delivered", c.received(1), "a")
		r.compare()
		r.stop()
		r.start()
		c.send("q", "b")
		c.sendTransient("q", "transient")
		want(t, "delivered", c.received(2), "b transient")
		if leaderRestarts {
			f.crash()
			f.client().send("q", "c")
			r.connect()
		}
		r.compare()
		want(t, "on the follower", r.promote(broker.Clock{}).client().drain("q"), left)
	}
}

// The leader lowers the horizon of an empty queue to 0 at its start, and no snapshot states that.
func TestStartRecordEndsAnOpenHorizon(t *testing.T) {
	t.Parallel()
	f := open(t)
	r, c := f.follow(), f.client()
	c.consume(c.durable("q"), queue.Consumer{Tag: "c"})
	f.crash()
	f.client().send("q", "new")
	r.connect()
	r.compare()
	want(t, "on the follower", r.promote(broker.Clock{}).client().drain("q"), "new")
}

func TestUndoOnAPromotedFollowerRestoresNoTransientMessage(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{RetainBytes: 1 << 30})
	r, c := f.follow(), f.client()
	c.send(c.durable("q"), "first")
	c.sendTransient("q", "transient")
	c.send("q", "last")
	r.compare()
	c = r.promote(broker.Clock{}).client()
	_, err := c.Purge("q")
	r.leader.succeeds(err)
	_, err = c.Undo(past.Query{Queue: "q"}, false)
	r.leader.succeeds(err)
	want(t, "restored", c.drain("q"), "first last")
}

func TestFollowerUpdatesDeadlinesAndExpiresNothing(t *testing.T) {
	t.Parallel()
	f := open(t)
	r, c := f.follow(), f.client()
	ttl := func(name string) {
		r.leader.succeeds(c.SetPolicy(policy.Policy{Name: name, Pattern: name, Definition: map[string]any{"message-ttl": time.Hour.Milliseconds()}}))
	}
	ttl("freed")
	c.send(c.durable("freed"), "stays")
	c.send(c.durable("limited"), "goes")
	ttl("limited")
	r.leader.succeeds(c.DeletePolicy("freed", false))
	r.compare()
	promoted := r.promote(broker.Clock{Wall: func() time.Time { return time.Now().Add(2 * time.Hour) }}).client()
	f.eventually("expiry", func() bool { return promoted.ready("limited") == 0 })
	want(t, "without a TTL", promoted.drain("freed"), "stays")
}

func TestFollowerThatIsTooFarBehindStartsFromABackup(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 16 << 10})
	late, c := f.follow(), f.client()
	c.durable("q")
	f.eventually("a retired file", func() bool {
		c.send("q", strings.Repeat("x", 8<<10))
		_, err := c.Take("q", c.ch, true)
		c.received(1)
		late.leader.succeeds(errors.Join(err, f.broker.Checkpoint()))
		return f.broker.FirstInLog() > 1
	})
	if err := late.feed.CatchUp(); !errors.Is(err, wal.ErrGone) || late.Applied() != 0 {
		t.Errorf("an empty follower came to record %d: %v", late.Applied(), err)
	}

	c.send("q", "before")
	c.sendTransient("q", "transient")
	late.leader.succeeds(f.broker.Checkpoint())
	folder := filepath.Join(t.TempDir(), "backup")
	_, err := f.broker.Backup(t.Context(), folder)
	late.leader.succeeds(err)
	r := f.followIn(folder)
	c.send("q", "after")
	r.compare()

	// Once a broker has written to the folder, it is no longer a follower's.
	promoted := r.promote(broker.Clock{})
	want(t, "on the follower", strings.ReplaceAll(promoted.client().drain("q"), "+", ""), "before after")
	promoted.stop()
	c.send("q", strings.Split(strings.Repeat("m", 50), "")...)
	diverged, err := follower.Open(r.cfg)
	r.leader.succeeds(err)
	defer diverged.Close()
	if _, err := follower.NewFeed(diverged, f.cfg.Data); !errors.Is(err, wal.ErrDiverged) {
		t.Errorf("following again: %v", err)
	}
}

func TestFollowerSkipsNoDamagedRecord(t *testing.T) {
	t.Parallel()
	f := open(t)
	r, c := f.follow(), f.client()
	c.send(c.durable("q"), "to be damaged", "next")
	r.compare()
	r.stop()
	path := filepath.Join(r.cfg.Data, "log", filepath.Base(f.broker.LogFiles()[0].Path))
	data, err := os.ReadFile(path)
	r.leader.succeeds(err)
	r.leader.succeeds(os.WriteFile(path, []byte(strings.Replace(string(data), "to be", "it is", 1)), 0o600))
	loseIndex(r.cfg.Data)
	if opened, err := follower.Open(r.cfg); err == nil {
		opened.Close()
		t.Error("the follower has opened a damaged log")
	} else if !strings.Contains(err.Error(), "must not skip any") {
		t.Error(err)
	}
}

func TestFollowerWithAFullDiskFallsBehindUntilItHasRoom(t *testing.T) {
	t.Parallel()
	f := open(t)
	r, c := f.follow(), f.client()
	c.send(c.durable("q"), "before")
	r.compare()
	applied := r.Applied()
	r.full.Store(true)
	c.send("q", "meanwhile")
	if err := r.feed.CatchUp(); !errors.Is(err, wal.ErrFull) || r.Applied() != applied {
		t.Errorf("from record %d to %d on a full disk: %v", applied, r.Applied(), err)
	}
	r.full.Store(false)
	r.compare()
}

// No queue needs the purged messages, and they lie below the history floor. The follower must keep them as long as the leader may undo.
func TestFollowerKeepsWhatTheLeaderMayRestore(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 64 << 10})
	r, c := f.follow(), f.client()
	c.durable("q")
	for range 40 {
		c.send("q", strings.Repeat("x", 6<<10))
		r.catchUp()
	}
	r.leader.succeeds(f.broker.Checkpoint())
	_, err := c.Purge("q")
	r.leader.succeeds(err)
	r.compare()
	r.stop() // its last checkpoint retires all that it may
	r.start()
	_, err = c.Undo(past.Query{Queue: "q", Kind: past.Purge}, false)
	r.leader.succeeds(err)
	r.compare()
	want(t, "on the follower", len(strings.Fields(r.promote(broker.Clock{}).client().drain("q"))), 40)
}

func TestFeedRunsBesideTheLeader(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SegmentSize: 16 << 10})
	r, c := f.follow(), f.client()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- r.feed.Run(ctx, time.Millisecond) }()
	c.durable("q")
	for i := range 300 {
		if c.send("q", strings.Repeat("x", 1000)); i%100 == 0 {
			r.compare()
		}
	}
	f.eventually("the last record", func() bool { return r.Applied() == f.broker.LastInLog() })
	cancel()
	r.leader.succeeds(<-ended)
	r.compare()
}

// churn leaves nothing behind but one small message.
func churn(r *replica, c *client, round int) {
	f, name := r.leader, fmt.Sprint("round", round)
	r.leader.succeeds(f.broker.ChangeAccess(
		access.PutVHost{VHost: access.VHost{Name: name}}, access.PutUser{User: access.User{Name: name}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: name, Configure: ".*", Write: ".*", Read: ".*"}},
	))
	guest := f.clientOf(f.user("guest", "guest"), name)
	guest.send(guest.durable("q"), "goes with its host")
	guest.close()
	r.leader.succeeds(f.broker.ChangeAccess(access.DeleteVHost{Name: name}, access.DeleteUser{Name: name}))
	for i := range 10 {
		q := c.queue(topology.QueueDeclaration{Name: fmt.Sprint(name, i), Durable: i%2 == 0, Arguments: amqp.Table{"x-expires": 3_600_000}})
		c.send(q, "goes with its queue")
		_, err := c.DeleteQueue(q, false, false)
		r.leader.succeeds(err)
	}
	body := strings.Repeat("x", 2<<10)
	c.sendTransient("durable", body, body)
	c.send("not durable", body, body)
	c.ch.Remember("key", []byte(name))
	c.send("slow", "stays")
	r.catchUp()
}

func TestFollowerDiskAndMemoryStayBounded(t *testing.T) {
	t.Parallel()
	const segmentSize = 16 << 10
	f := openWith(t, broker.Config{SegmentSize: segmentSize, RetainBytes: 2 * segmentSize})
	r, c := f.follow(), f.holdState()
	c.durable("slow")
	c.queue(topology.QueueDeclaration{Name: "durable", Durable: true, Arguments: amqp.Table{"x-max-length": 1}})
	c.queue(topology.QueueDeclaration{Name: "not durable", Arguments: amqp.Table{"x-max-length": 1}})
	logBytes := func() (bytes int64) {
		reader, err := wal.OpenReader(filepath.Join(r.cfg.Data, "log"))
		r.leader.succeeds(err)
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
				r.leader.succeeds(f.broker.Checkpoint())
			}
			churn(r, c, round)
		}
		f.eventually("a small log", func() bool {
			c.sendTransient("durable", strings.Repeat("x", 1<<10)) // an idle follower writes no checkpoint
			r.catchUp()
			r.leader.succeeds(errors.Join(f.broker.Checkpoint(), f.broker.Relocate()))
			r.compare()
			return logBytes() < 20*segmentSize+int64(round)*64
		})
		closed := r.Follower
		r.stop()
		bytes := reachableBytes(reflect.ValueOf(closed), make(map[uintptr]bool))
		t.Logf("round %d: %d bytes written, %d in the log, %d in memory", round, f.broker.Log().Written(), logBytes(), bytes)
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
