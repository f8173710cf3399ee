package broker_test

import (
	"crypto/rand"
	"errors"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// changeAccess changes access.
func changeAccess(f *coretest.Fixture, changes ...access.Change) {
	f.Helper()
	if err := f.Broker.ChangeAccess(changes...); err != nil {
		f.Fatal(err)
	}
}

// account is a user with a password of that name, who may do what the patterns say.
func account(t testing.TB, name, vhost, configure, write, read string, tags ...string) []access.Change {
	t.Helper()
	hash, err := access.HashPassword(rand.Reader, access.SHA256, name)
	if err != nil {
		t.Fatal(err)
	}
	return []access.Change{
		access.PutUser{User: access.User{Name: name, PasswordHash: hash, Hashing: access.SHA256, Tags: tags}},
		access.SetPermission{Permission: access.Permission{User: name, VHost: vhost, Configure: configure, Write: write, Read: read}},
	}
}

func TestAccessReturns(t *testing.T) { // AUTH-07, CONN-15
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		changeAccess(f, coretest.PutHost("a/b"), coretest.PutHost("gone"), coretest.PutHost("other"))
		changeAccess(f, account(t, "ann", "a/b", "^ann", ".*", ".*", "monitoring", "painter")...)
		changeAccess(f, account(t, "bob", "gone", ".*", ".*", ".*")...)
		changeAccess(f,
			access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "a/b", Exchange: "amq.topic", Write: "^{username}", Read: ".*"}},
			access.SetUserLimits{User: "ann", Limits: access.Limits{access.MaxChannels: 3}},
			access.SetVHostLimits{VHost: "a/b", Limits: access.Limits{access.MaxQueues: 2}},
		)
		ann := f.ClientOf(f.User("ann", "ann"), "a/b")
		ann.Durable("ann.q")
		ann.Send("ann.q", "kept")
		doomed := f.ClientOf(f.User("bob", "bob"), "gone")
		doomed.Durable("")
		changeAccess(f, access.DeleteVHost{Name: "gone"}, access.DeleteUser{Name: "bob"})
		before := coretest.Tell(f.Broker.Access())
		end(f)
		coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
		c := f.ClientOf(f.User("ann", "ann"), "a/b")
		coretest.Want(t, "messages", c.Ready("ann.q"), 1)
		_, err := f.Broker.Connect(f.User("guest", "guest"), "gone", coretest.NewSink(f.Broker))
		coretest.WantError(t, err, refusal.NotAllowed, "vhost gone not found")
	})
}

func TestCrashBetweenChangesOfAccess(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	for _, c := range append([]access.Change{coretest.PutHost("v")}, append(account(t, "ann", "v", "a", "b", "c"),
		access.ClearPermission{User: "ann", VHost: "v"}, access.DeleteVHost{Name: "v"}, coretest.PutHost("v"), access.DeleteUser{Name: "guest"})...) {
		changeAccess(f, c)
		before := coretest.Tell(f.Broker.Access())
		f.Crash()
		coretest.Want(t, "access after "+c.Op(), coretest.Tell(f.Broker.Access()), before)
	}
}

func TestLogWithoutItsBeginningKnowsWhoMayDoWhat(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 64 << 10})
	changeAccess(f, coretest.PutHost("v"))
	changeAccess(f, account(t, "ann", "v", ".*", ".*", ".*")...)
	before := coretest.Tell(f.Broker.Access())
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c", NoAck: true})
	f.Recycle(c, "q", 100)
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
	f.ClientOf(f.User("ann", "ann"), "v")
}

func TestChangeOfAccessIsInTheNextCheckpoint(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	f.Checkpoint()
	changeAccess(f, account(t, "ann", "/", "", "", "")...) // no other change of topology
	f.Checkpoint()
	before := coretest.Tell(f.Broker.Access())
	f.Crash()
	if r := f.Broker.Recovery(); r.Replayed > 5 {
		t.Errorf("%d records replayed", r.Replayed)
	}
	coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
}

func TestChangesOfAccessAreAllOrNone(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	before := coretest.Tell(f.Broker.Access())
	for _, test := range []struct {
		name    string
		changes []access.Change
		is      error
	}{
		{"no such user", append(account(t, "ann", "/", "", "", ""), access.DeleteUser{Name: "bob"}), access.ErrNoUser},
		{"no such virtual host", []access.Change{coretest.PutHost("v"), access.DeleteVHost{Name: "v"}, access.SetVHostLimits{VHost: "v"}}, access.ErrNoVHost},
		{"bad pattern", append(account(t, "ann", "/", "", "", ""), account(t, "bob", "/", "(", "", "")...), nil},
		{"bad queue type", []access.Change{access.PutVHost{VHost: access.VHost{Name: "v", DefaultQueueType: "tree"}}}, nil},
	} {
		err := f.Broker.ChangeAccess(test.changes...)
		if err == nil || test.is != nil && !errors.Is(err, test.is) {
			t.Errorf("%s: error %v", test.name, err)
		}
		coretest.Want(t, test.name, coretest.Tell(f.Broker.Access()), before)
	}
}

func TestFirstStart(t *testing.T) { // AUTH-06
	t.Parallel()
	first := access.DefaultFirstStart()
	first.User, first.Password, first.VHost = "ann", "päss wörd", access.VHost{Name: "home"}
	f := coretest.OpenWith(t, broker.Config{FirstStart: first, LoopbackUsers: []string{}})
	f.ClientOf(f.User("ann", "päss wörd"), "home")
	if _, err := f.Broker.Login(access.Credentials{Name: "guest", Password: "guest"}, true); !errors.Is(err, access.ErrNoUser) {
		t.Errorf("guest: %v", err)
	}
	f.Config.FirstStart.User = "bob" // counts for folders without users only
	f.Restart()
	f.User("ann", "päss wörd")
	if _, ok := f.Broker.Access().User("bob"); ok {
		t.Error("bob came with a folder that had users")
	}
}

func TestFolderFromBeforeThereWereUsersGetsOne(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{NoFirstStart: true})
	coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), "")
	changeAccess(f, access.PutVHost{VHost: access.VHost{Name: "/", Description: "as it was"}})
	f.Config.NoFirstStart = false
	f.Crash()
	if vh, _ := f.Broker.Access().VHost("/"); vh.Description != "as it was" {
		t.Errorf("virtual host %+v", vh)
	}
	f.Client()
}

func TestVirtualHostsAreWorldsOfTheirOwn(t *testing.T) { // CONN-15
	t.Parallel()
	f := coretest.Open(t)
	changeAccess(f, coretest.PutHost("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
	here, there := f.Client(), f.ClientOf(f.User("guest", "guest"), "v")
	here.Durable("q")
	there.Durable("q")
	here.Send("q", "here")
	there.Send("q", "there", "too")
	coretest.Want(t, "messages here", here.Ready("q"), 1)
	coretest.Want(t, "messages there", there.Ready("q"), 2)
	if err := there.DeclareExchange(topology.ExchangeDeclaration{Name: "amq.topic", Passive: true}); err != nil {
		t.Error(err) // predeclared in each
	}
	before, _ := f.Broker.Access().VHost("v")
	changeAccess(f, access.PutVHost{VHost: access.VHost{Name: "v", Description: "described"}}) // no other host
	after, _ := f.Broker.Access().VHost("v")
	coretest.Want(t, "number", after.ID, before.ID)
	coretest.Want(t, "messages there", there.Ready("q"), 2)
}

func TestConsumerOfADeletedQueueIsCancelledIfItsVirtualHostStays(t *testing.T) {
	t.Parallel()
	var full atomic.Bool
	var cfg broker.Config
	cfg.Disk.WriteAt = coretest.FailWrites(&full, schema.DeleteVHost, unix.ENOSPC)
	f := coretest.OpenWith(t, cfg)
	c := f.Client()
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	full.Store(true)
	err := f.Broker.ChangeAccess(access.DeleteVHost{Name: "/"})
	full.Store(false)
	coretest.Want(t, "the deletion has failed", err != nil, true)
	coretest.Want(t, "the queue exists", c.Exists("q"), false)
	coretest.Want(t, "cancelled consumers", c.Sink.Cancels(), "1:c")
}

func TestNothingHappensInADeletedVirtualHost(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	changeAccess(f, coretest.PutHost("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
	c := f.ClientOf(f.User("guest", "guest"), "v")
	c.Durable("q")
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	c.Stage(c.Ch, "", "q", coretest.Persistent, "on its way")
	changeAccess(f, access.DeleteVHost{Name: "v"})
	c.MustFlush()
	coretest.Want(t, "deliveries", len(c.Sink.Take()), 0)
	coretest.Want(t, "consumers that were cancelled before their connection closed", c.Sink.Cancels(), "")
	changeAccess(f, coretest.PutHost("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
	_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "late", Durable: true})
	coretest.WantError(t, err, refusal.Gone, "vhost 'v' is deleted")
	again := f.ClientOf(f.User("guest", "guest"), "v")
	if again.Exists("q") || again.Exists("late") {
		t.Error("the new host has queues of the old one")
	}
	f.Crash(coretest.LoseIndex)
	again = f.ClientOf(f.User("guest", "guest"), "v")
	if again.Exists("q") || again.Exists("late") {
		t.Error("the new host has queues of the old one after a restart")
	}
}
