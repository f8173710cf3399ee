package broker_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func letBillingRead(f *coretest.Fixture, pattern string) {
	f.Helper()
	changeAccess(f, access.SetPermission{Permission: access.Permission{User: "billing", VHost: "/", Configure: ".*", Write: ".*", Read: pattern}})
}

func letBillingReadTopics(f *coretest.Fixture, pattern string) {
	f.Helper()
	changeAccess(f, access.SetTopicPermission{Permission: access.TopicPermission{User: "billing", VHost: "/", Exchange: "shop", Read: pattern}})
}

// withBilling adds the user billing, the user's queue "bills", and the auto-delete topic exchange "shop".
func withBilling(f *coretest.Fixture) *coretest.Client {
	f.Helper()
	hash, err := access.HashPassword(strings.NewReader("salt"), access.SHA256, "secret")
	f.Succeeds(err)
	changeAccess(f, access.PutUser{User: access.User{Name: "billing", PasswordHash: hash, Hashing: access.SHA256}})
	letBillingRead(f, ".*")
	c := f.ClientOf(f.User("billing", "secret"), "/")
	c.Exchange(topology.ExchangeDeclaration{Name: "shop", Type: "topic", Durable: true, AutoDelete: true})
	c.Durable("bills")
	return c
}

// wantBills publishes an order, and checks whether it reaches the queue "bills".
func wantBills(f *coretest.Fixture, when string, want bool) {
	f.Helper()
	c := f.Client()
	c.Post("shop", "order.new", coretest.Persistent, when)
	coretest.Want(f, "the order arrives "+when, strings.Contains(c.Empty("bills"), when), want)
}

func TestASuspendedBindingOutlastsTheBrokerAndIsResumed(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		f := coretest.Open(t)
		withBilling(f).Bind("shop", "bills", "order.*")
		letBillingRead(f, "bills|shpo")
		end(f)
		wantBills(f, "without the permission", false)
		letBillingRead(f, "bills|shop")
		wantBills(f, "after the correction", true)
		end(f)
		wantBills(f, "after the next start", true)
	})
}

func TestABindingOfADefinitionsFileStaysSuspendedUntilItsTopicIsBack(t *testing.T) {
	coretest.InEveryEnd(t, func(t *testing.T, end func(*coretest.Fixture)) {
		const file = `{"bindings": [{"vhost": "/", "source": "shop", "destination": "bills", "destination_type": "queue", "routing_key": "order.*"}]}`
		f := coretest.Open(t)
		withBilling(f)
		f.Define(file, nil)
		letBillingReadTopics(f, "^odrer")
		end(f)
		f.Define(file, nil)
		wantBills(f, "without the topic", false)
		letBillingReadTopics(f, "^order")
		wantBills(f, "after the correction", true)
	})
}

// A follower of the last release would go on routing through it.
func TestABindingWithoutAMakerIsSuspendedOnlyAfterTheLastUpgrade(t *testing.T) {
	t.Parallel()
	for _, upgrading := range []bool{true, false} {
		f, cluster := coretest.Lead(t, broker.Config{})
		cluster.Upgrading = upgrading
		withBilling(f)
		admin := f.Client()
		admin.Bind("shop", admin.Durable("archive"), "#") // keeps the exchange
		f.Define(`{"bindings": [{"vhost": "/", "source": "shop", "destination": "bills", "destination_type": "queue", "routing_key": "order.*"}]}`, nil)
		letBillingReadTopics(f, "^odrer")
		wantBills(f, "without the topic", false)
		coretest.Want(t, "the binding is deleted", len(slices.Collect(f.Host().Inventory().Bindings())) == 1, upgrading)
	}
}

func TestAFollowerSuspendsAndResumesBindings(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	withBilling(f).Bind("shop", "bills", "order.*")
	r := follow(f)
	letBillingReadTopics(f, "^odrer")
	r.catchUp()
	r.compare()
	leader := r.promote(f.Config.Clock)
	wantBills(leader, "without the topic", false)
	letBillingReadTopics(leader, "^order")
	wantBills(leader, "after the correction", true)
}

func TestAnotherUserTakesOverASuspendedBinding(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	withBilling(f).Bind("shop", "bills", "order.*")
	letBillingRead(f, "bills")
	changeAccess(f, access.DeleteUser{Name: "billing"})
	wantBills(f, "without the user", false)
	f.Client().Bind("shop", "bills", "order.*")
	wantBills(f, "for the new maker", true)
	bindings := slices.Collect(f.Host().Inventory().Bindings())
	coretest.Want(t, "bindings", len(bindings), 1)
	coretest.Want(t, "maker", bindings[0].Maker, "guest")
}

func TestAnUndoneQueueHasItsBindingsAsThePermissionsAreNow(t *testing.T) {
	t.Parallel()
	for pattern, works := range map[string]bool{"bills": false, "bills|shop": true} {
		f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30})
		withBilling(f).Bind("shop", "bills", "order.*")
		letBillingRead(f, "bills")
		admin := f.Client()
		admin.DiscardQueue("bills")
		letBillingRead(f, pattern)
		admin.UndoLast("bills", past.Deletion)
		wantBills(f, "with "+pattern, works)
	}
}
