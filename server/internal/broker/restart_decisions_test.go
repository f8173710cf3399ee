package broker_test

import (
	"bytes"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The tests in this file check that starts and stops change nothing that the log does not say.

func newHostID(f *coretest.Fixture, name string) uint32 {
	f.Helper()
	changeAccess(f, coretest.PutHost(name))
	vh, _ := f.Broker.Access().VHost(name)
	return vh.ID
}

func TestVirtualHostIDsAreNeverReused(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		old := newHostID(f, "old")
		changeAccess(f, access.DeleteVHost{Name: "old"})
		f.Restart() // a snapshot and a checkpoint without the host
		end(f)
		coretest.Want(t, "id", newHostID(f, "new"), old+1)
	})
}

// Released versions stored the topology without the ids that had been used.
func TestVirtualHostIDsAreNotReusedIfTheCheckpointLacksThem(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	old := newHostID(f, "old")
	changeAccess(f, access.DeleteVHost{Name: "old"})
	f.Stop()

	store, err := index.Open(index.Config{Dir: f.Config.Data + "/index"})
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

	f.Start()
	first := newHostID(f, "new")
	if first <= old {
		t.Errorf("the new host has id %d; the deleted one had %d", first, old)
	}
	f.Restart()
	coretest.Want(t, "the next id", newHostID(f, "newer"), first+1)
}

func TestDeletingEverythingSurvives(t *testing.T) {
	for name, last := range map[string][]access.Change{
		"every virtual host":      {access.DeleteVHost{Name: "/"}},
		"every user":              {access.DeleteUser{Name: "guest"}},
		"every host and any user": {access.DeleteVHost{Name: "/"}, access.DeleteUser{Name: "guest"}},
	} {
		t.Run(name, func(t *testing.T) {
			coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
				f := coretest.Open(t)
				changeAccess(f, access.PutUser{User: access.User{Name: "gone", Hashing: access.SHA256}})
				f.Restart() // a snapshot with all of them
				changeAccess(f, access.DeleteUser{Name: "gone"})
				changeAccess(f, last...)
				before := coretest.Tell(f.Broker.Access())
				for range 2 {
					end(f)
					coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
				}
			})
		})
	}
}

func TestConfiguredFirstUserIsCreatedWhenAllUsersAreGone(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	changeAccess(f, access.DeleteUser{Name: "guest"})
	f.Config.FirstStart = access.DefaultFirstStart()
	f.Config.FirstStart.User = "admin"
	f.Restart()
	f.ClientOf(f.User("admin", "guest"), "/")
}

func TestCleanStopKeepsDurableAutoDeleteQueues(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, AutoDelete: true})
	c.SendConfirmed("q", "a", "b")
	c.MustConsume("q", queue.Consumer{Tag: "t"})
	c.Received(2)
	f.Broker.Stop()
	f.Restart()

	c = f.Client()
	coretest.Want(t, "messages", c.Ready("q"), 2)
	c.CancelConsumer(c.MustConsume("q", queue.Consumer{Tag: "t"}))
	coretest.Want(t, "the queue exists after its next consumer", c.Exists("q"), false)
}

// A policy is logged first, and the queues get their new rules afterwards. A checkpoint may fall in between.
func TestCheckpointBeforeQueuesFollowADeletedTTLPolicy(t *testing.T) {
	t.Parallel()
	clock := new(coretest.Clocks)
	f := coretest.OpenOn(t, clock, 0)
	c := f.Client()
	c.Durable("q")
	f.Policy("q", amqp.Table{"message-ttl": aDay.Milliseconds()})
	c.SendConfirmed("q", "stays")

	deletion := &state.Change{Op: schema.DeletePolicy}
	deletion.Policy.Name = "q"
	if err := f.Host().CommitOnly(deletion); err != nil {
		t.Fatal(err)
	}
	f.Checkpoint()
	f.Crash(func(string) { clock.Set(aYear) })
	coretest.Want(t, "messages", f.Client().Drain("q"), "stays")
}

func TestPurgeIsSyncedBeforeItIsAnswered(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SyncGather: -1})
	c := f.Client()
	c.Durable("q")
	for range 20 { // the journal pauses between its writes
		c.SendConfirmed("q", "a", "b")
		c.MustPurge("q")
		synced, last := f.Broker.Synced(), f.Broker.Log().Last()
		f.FlushJournal()
		if synced != last || f.Broker.Log().Last() != last {
			t.Fatalf("at the answer the log was synced up to %d; the purge ends at %d", synced, f.Broker.Log().Last())
		}
	}
}
