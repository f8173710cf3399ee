package broker_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// The tests in this file check that starts and stops change nothing that the log does not say.

// inEveryEnd runs a test once for each way to end the broker and start it again.
func inEveryEnd(t *testing.T, test func(t *testing.T, end func(*fixture))) {
	t.Parallel()
	for _, e := range ends {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			test(t, e.end)
		})
	}
}

func (f *fixture) newHostID(name string) uint32 {
	f.Helper()
	f.change(host(name))
	vh, _ := f.broker.Access().VHost(name)
	return vh.ID
}

func TestVirtualHostIDsAreNeverReused(t *testing.T) {
	inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
		f := open(t)
		old := f.newHostID("old")
		f.change(access.DeleteVHost{Name: "old"})
		f.restart() // a snapshot and a checkpoint without the host
		end(f)
		want(t, "id", f.newHostID("new"), old+1)
	})
}

// Released versions stored the topology without the ids that had been used.
func TestVirtualHostIDsAreNotReusedIfTheCheckpointLacksThem(t *testing.T) {
	t.Parallel()
	f := open(t)
	old := f.newHostID("old")
	f.change(access.DeleteVHost{Name: "old"})
	f.stop()

	store, err := index.Open(index.Config{Dir: f.cfg.Data + "/index"})
	if err != nil {
		t.Fatal(err)
	}
	stripped := map[index.ObjectKey][]byte{}
	err = store.Objects(func(key index.ObjectKey, value []byte) error {
		if entry, rest, _ := schema.CutEntry(value); bytes.Contains(entry, []byte(schema.NoteUsed)) {
			stripped[key] = slices.Clone(rest)
		}
		return nil
	})
	if err != nil || len(stripped) != 1 {
		t.Fatalf("found %d entries, error %v", len(stripped), err)
	}
	ck := store.Checkpoint()
	for key, value := range stripped {
		ck.PutObject(key, value)
	}
	if err := ck.Commit(store.Mark()); err != nil {
		t.Fatal(err)
	}
	if err := store.Close(); err != nil {
		t.Fatal(err)
	}

	f.start()
	first := f.newHostID("new")
	if first <= old {
		t.Errorf("the new host has id %d; the deleted one had %d", first, old)
	}
	f.restart()
	want(t, "the next id", f.newHostID("newer"), first+1)
}

func TestDeletingEverythingSurvives(t *testing.T) {
	for name, last := range map[string][]access.Change{
		"every virtual host":      {access.DeleteVHost{Name: "/"}},
		"every user":              {access.DeleteUser{Name: "guest"}},
		"every host and any user": {access.DeleteVHost{Name: "/"}, access.DeleteUser{Name: "guest"}},
	} {
		t.Run(name, func(t *testing.T) {
			inEveryEnd(t, func(t *testing.T, end func(*fixture)) {
				f := open(t)
				f.change(access.PutUser{User: access.User{Name: "gone", Hashing: access.SHA256}})
				f.restart() // a snapshot with all of them
				f.change(access.DeleteUser{Name: "gone"})
				f.change(last...)
				before := tell(f.broker.Access())
				for range 2 {
					end(f)
					want(t, "access", tell(f.broker.Access()), before)
				}
			})
		})
	}
}

func TestConfiguredFirstUserIsCreatedWhenAllUsersAreGone(t *testing.T) {
	t.Parallel()
	f := open(t)
	f.change(access.DeleteUser{Name: "guest"})
	f.cfg.FirstStart = access.DefaultFirstStart()
	f.cfg.FirstStart.User = "admin"
	f.restart()
	f.clientOf(f.user("admin", "guest"), "/")
}

func TestCleanStopKeepsDurableAutoDeleteQueues(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true})
	c.sendConfirmed("q", "a", "b")
	c.consume("q", queue.Consumer{Tag: "t"})
	c.received(2)
	f.broker.Stop()
	f.restart()

	c = f.client()
	want(t, "messages", c.ready("q"), 2)
	c.CancelConsumer(c.consume("q", queue.Consumer{Tag: "t"}))
	want(t, "the queue exists after its next consumer", c.exists("q"), false)
}

// A policy is logged first, and the queues get their new rules afterwards. A checkpoint may fall in between.
func TestCheckpointBeforeQueuesFollowADeletedTTLPolicy(t *testing.T) {
	t.Parallel()
	clock := new(clocks)
	f := openOn(t, clock, 0)
	c := f.client()
	c.durable("q")
	f.policy("q", amqp.Table{"message-ttl": aDay.Milliseconds()})
	c.sendConfirmed("q", "stays")

	deletion := &state.Change{Op: schema.DeletePolicy}
	deletion.Policy.Name = "q"
	if err := f.host().CommitOnly(deletion); err != nil {
		t.Fatal(err)
	}
	f.checkpoint()
	f.crash(func(string) { clock.set(aYear) })
	want(t, "messages", f.client().drain("q"), "stays")
}

func TestPurgeIsSyncedBeforeItIsAnswered(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{SyncGather: -1})
	c := f.client()
	c.durable("q")
	for range 20 { // the journal pauses between its writes
		c.sendConfirmed("q", "a", "b")
		c.purge("q")
		synced, last := f.broker.Synced(), f.broker.LastInLog()
		f.broker.FlushJournal()
		if synced != last || f.broker.LastInLog() != last {
			t.Fatalf("at the answer the log was synced up to %d; the purge ends at %d", synced, f.broker.LastInLog())
		}
	}
}
