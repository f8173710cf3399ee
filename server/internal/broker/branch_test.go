package broker_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

func TestWorkOutlivesItsSessionAndGivesCreditBack(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c, other := f.Client(), f.Client()
	c.Send(c.Durable("q"), "a", "b", "c")
	c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 1})
	kept, undone := c.WorkOf("q", "new"), c.WorkOf("q", "never")
	for i, w := range []*broker.Work{kept, undone} {
		c.Received(1)
		f.Succeeds(c.Ch.AcceptInto(w, queue.Tag(i+1)))
	}
	coretest.Want(t, "third delivery", c.Received(1), "c")
	coretest.WantError(t, c.Ch.AcceptInto(kept, 1), refusal.Precondition, "unknown delivery tag 1")
	c.Disconnect()
	coretest.Want(t, "ready", other.Ready("q"), 1)
	undone.Rollback()
	f.Succeeds(kept.Commit())
	coretest.Want(t, "memory", kept.Memory()+undone.Memory(), 0)
	coretest.Want(t, "messages", other.Drain("q"), "b+ c+ new")
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "after a crash", f.Client().InOrder("q"), "b c new")
}

func TestDecisionsKeepTheirPlaceAmongPublishes(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	coretest.SelectConfirms(t, c.Ch)
	c.HoldEach(c.Durable("q"), "m")
	c.Stage(c.Ch, "", "q", coretest.Persistent, "before")
	c.F.Succeeds(c.StageHeldAs("m", "", "q", coretest.Persistent, "joined"), c.Ch.StageDecision(coretest.BranchID("m"), true), c.Ch.StageDecision(coretest.BranchID("m"), true))
	const decided = `transaction "m" of user "owner" #7 has already been committed`
	coretest.WantError(t, c.Ch.StageDecision(coretest.BranchID("m"), false), refusal.Precondition, decided)
	coretest.WantError(t, c.StageHeldAs("m", "", "q", coretest.Persistent, "late"), refusal.Precondition, decided+"; use a new id")
	coretest.WantError(t, c.Ch.StageDecision(coretest.BranchID("n"), true), refusal.NotFound, `no transaction "n" of user "owner" #7 in vhost '/'`)
	c.Send("q", "after")
	coretest.Want(t, "refusals", awaitAnswers(c, 6), "")
	coretest.Want(t, "messages", c.Drain("q"), "before m joined after")
}

func TestOperatorsOutcomeStaysUntilItIsForgotten(t *testing.T) {
	t.Parallel()
	c := coretest.Open(t).Client()
	vh, id := c.VHost(), coretest.BranchID("x")
	c.PrepareAs("x", c.WorkOf(c.Durable("q"), "m"))
	coretest.WantError(t, vh.Forget(id), refusal.Precondition, `transaction xid 1:"x":"" has no outcome to forget; commit it or roll it back`)
	_, err := vh.Decide(id, true, broker.Decider{Operator: "admin", Record: 1})
	coretest.WantError(t, err, refusal.NotFound, `no transaction xid 1:"x":"" in vhost '/'`)
	c.EndEach(true, coretest.AnOperator, "x")
	info, err := vh.Decide(id, false, broker.Decider{})
	coretest.WantError(t, err, refusal.Precondition, `transaction xid 1:"x":"" has already been committed`)
	coretest.Want(t, "branch", []any{info.Outcome, info.Operator, info.User}, []any{broker.Committed, "admin", coretest.BranchOwner})
	coretest.WantError(t, c.WorkOf("q").Prepare(id, coretest.BranchOwner), refusal.Precondition, `transaction xid 1:"x":"" has already been prepared`)
	c.F.Succeeds(vh.Forget(id))
	coretest.Want(t, "left", []any{c.BranchTable(), branchRecords(c), c.Drain("q")}, []any{"", 0, "m"})
}

// Both connections stage before either flushes. The second has an ordinary message behind its step, which must not be harmed.
func TestLoserOfARaceChangesNothing(t *testing.T) {
	t.Parallel()
	type step func(*coretest.Client) error
	commit := func(c *coretest.Client) error { return c.Ch.StageDecision(coretest.BranchID("m"), true) }
	rollback := func(c *coretest.Client) error { return c.Ch.StageDecision(coretest.BranchID("m"), false) }
	join := func(c *coretest.Client) error {
		return c.StageHeldAs("m", "amq.fanout", "", coretest.Keyed("joined"), "joined")
	}
	for name, test := range map[string]struct {
		first, second     step
		refusals, arrived string
	}{
		"commit twice":          {commit, commit, "", "m plain"},
		"rollback twice":        {rollback, rollback, "", "plain"},
		"commit, rollback":      {commit, rollback, "1:1", "m plain"},
		"rollback, commit":      {rollback, commit, "1:1", "plain"},
		"commit, late message":  {commit, join, "1:1", "m plain"},
		"message, stale commit": {join, commit, "1:1", "plain"},
		"two messages":          {join, join, "", "plain"},
	} {
		for _, deduplicates := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", deduplicates), func(t *testing.T) {
				t.Parallel()
				f := coretest.Open(t)
				r, first, second := follow(f), f.Client(), f.Client()
				first.Deduplicating("q", amqp.Table{"x-message-deduplication": deduplicates})
				first.Stream("s", nil)
				first.Bind("amq.fanout", "q", "")
				first.Bind("amq.fanout", "s", "")
				f.Succeeds(first.StageHeldAs("m", "amq.fanout", "", coretest.Keyed("m"), "m"), first.Flush())
				coretest.SelectConfirms(t, second.Ch)
				f.Succeeds(test.first(first), test.second(second))
				second.Stage(second.Ch, "amq.fanout", "", coretest.Keyed("plain"), "plain")
				f.Succeeds(first.Flush(), second.Flush())
				coretest.Want(t, "refusals", awaitAnswers(second, 2), test.refusals)
				coretest.Want(t, "messages", first.Drain("q"), test.arrived)
				r.compare()
				table := first.BranchTable()
				f.Crash(coretest.LoseIndex)
				c := f.Client()
				coretest.Want(t, "after a crash", c.InOrder("q")+"; "+c.BranchTable(), test.arrived+"; "+table)
				words := strings.Fields(test.arrived)
				if got := offsets(f.ReadStream("s", "c", "first"), len(words)); !strings.HasSuffix(got, fmt.Sprintf("%d=plain", len(words)-1)) {
					t.Errorf("the stream has %s", got)
				}
			})
		}
	}
}

func TestNoMessageIsTheDuplicateOfACommitThatLoses(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	winner, loser := f.Client(), f.Client()
	winner.Deduplicating("q", coretest.ByCache(10))
	f.Succeeds(winner.StageHeldAs("m", "", "q", coretest.Keyed("k"), "held"), winner.Flush())
	f.Succeeds(winner.Ch.StageDecision(coretest.BranchID("m"), false), loser.Ch.StageDecision(coretest.BranchID("m"), true))
	coretest.Want(t, "full after the commit", loser.Full(), true)
	f.Succeeds(winner.Flush(), loser.Flush())
	coretest.Want(t, "full after the flush", loser.Full(), false)
	loser.Post("", "q", coretest.Keyed("k"), "plain")
	coretest.Want(t, "messages", winner.Drain("q"), "plain")
}

func TestConcurrentDecisionsAgreeOnOneOutcome(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("q")
	var committed []string
	for round := range testsize.Pick(10, 40, 2000) {
		name := fmt.Sprint([]string{"x", "m"}[round%2], round)
		if round%2 == 0 {
			c.PrepareAs(name, c.WorkOf("q", name))
		} else {
			c.HoldEach("q", name)
		}
		var deciders sync.WaitGroup
		var agreed [4]bool
		for i := range agreed {
			deciders.Go(func() {
				_, err := c.VHost().Decide(coretest.BranchID(name), i%2 == 0, coretest.AnOperator)
				agreed[i] = err == nil
			})
		}
		deciders.Wait()
		if agreed[0] == agreed[1] || agreed[0] != agreed[2] || agreed[1] != agreed[3] {
			t.Fatalf("%s: commit, rollback, commit and rollback were accepted: %v", name, agreed)
		}
		if agreed[0] {
			committed = append(committed, name)
		}
	}
	coretest.Want(t, "messages", c.Drain("q"), strings.Join(committed, " "))
}

func TestHeldMessagesKeepTheirRoomInAFullQueue(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Refusing("q", 3)
	c.Send(c.Durable("in"), "a")
	c.PrepareAs("x", c.WorkOf("q", "x"))
	coretest.SelectConfirms(t, c.Ch)
	c.HoldEach("q", "m1", "m2", "m3")
	coretest.Want(t, "refusals", awaitAnswers(c, 3), "1:3")
	f.Restart()
	c = f.Client()
	err := c.AcceptNext(c.WorkOf("q", "too many"), "in", 1).Prepare(coretest.BranchID("x2"), coretest.BranchOwner)
	coretest.WantError(t, err, refusal.Precondition, "queue 'q' exceeded maximum length")
	coretest.Want(t, "one phase", c.WorkOf("q", "too many").Commit(), error(broker.ErrTransactionOverflows))
	coretest.Want(t, "accepted entry", c.Ready("in"), 1)
	c.Send("q", "refused")
	c.RollBackEach("m2")
	c.Send("q", "fits")
	c.CommitEach("x", "m1")
	coretest.Want(t, "messages", c.Drain("q"), "fits x m1")
}

func TestCommitGoesToTheQueuesOfThePublish(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		for _, name := range []string{"stays", "unbound", "replaced"} {
			c.DurableBound("amq.fanout", name, "")
		}
		c.Bind("amq.fanout", c.Queue(topology.QueueDeclaration{Name: "transient"}), "")
		f.Succeeds(c.StageHeldAs("m", "amq.fanout", "", coretest.Persistent, "m"), c.StageHeldAs("now", "amq.fanout", "", coretest.Persistent, "now"), c.Flush())
		_, err := c.DeleteQueue("replaced", false, false)
		f.Succeeds(err, c.UnbindQueue("amq.fanout", "unbound", "", nil))
		c.DurableBound("amq.fanout", "replaced", "")
		c.DurableBound("amq.fanout", "late", "")
		c.CommitEach("now")
	}, func(f *coretest.Fixture, c *coretest.Client) {
		c.Bind("amq.fanout", c.Queue(topology.QueueDeclaration{Name: "transient"}), "")
		c.CommitEach("m")
		for name, expected := range map[string]string{"stays": "now m", "unbound": "now m", "replaced": "", "late": "", "transient": ""} {
			coretest.Want(f, name, c.InOrder(name), expected)
		}
	})
}

func TestLifetimesAndDelaysCountFromTheCommit(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := coretest.Open(t)
			c := f.Client()
			c.DelayedExchange("later", "direct", "delayed", "")
			c.Queue(topology.QueueDeclaration{Name: "ttl", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(60_000)}})
			f.Succeeds(
				c.StageHeldAs("m", "", "ttl", coretest.Persistent, "m"),
				c.StageHeldAs("m", "", c.Durable("expiring"), amqp.Properties{Expiration: "60000"}, "m"),
				c.StageHeldAs("m", "later", "", coretest.Delay(60_000, nil), "m"),
				c.StageHeldAs("m", "", c.Durable("scheduled"), amqp.Properties{Headers: coretest.DelayedBy(time.Minute)}, "m"), c.Flush())
			time.Sleep(10 * time.Minute)
			if restarts {
				f.Restart()
				c = f.Client()
			}
			c.CommitEach("m")
			for _, expected := range [][]int{{1, 1, 0, 0}, {0, 0, 1, 1}} {
				time.Sleep(40 * time.Second)
				coretest.Want(t, "ready", []int{c.Ready("ttl"), c.Ready("expiring"), c.Ready("delayed"), c.Ready("scheduled")}, expected)
			}
		})
	}
}

func TestOnlyCommittedMessagesCountForDeduplicationAndHistory(t *testing.T) {
	coretest.AfterEach(t, func(f *coretest.Fixture, c *coretest.Client) {
		c.Deduplicating("q", coretest.ByCache(10))
		c.Exchange(topology.ExchangeDeclaration{Name: "once", Type: "x-message-deduplication", Durable: true, Arguments: amqp.Table{"x-cache-size": int32(10)}})
		c.DurableBound("once", "behind", "")
		c.HistoryExchange("recent", nil)
		for _, name := range []string{"dropped", "first", "second"} {
			f.Succeeds(c.StageHeldAs(name, "", "q", coretest.Keyed("k"), name), c.StageHeldAs(name, "once", "", coretest.Keyed("k"), name),
				c.StageHeldAs(name, "recent", "", coretest.Persistent, name))
		}
		c.MustFlush()
	}, func(f *coretest.Fixture, c *coretest.Client) {
		c.RollBackEach("dropped")
		c.CommitEach("first", "second")
		c.DurableBound("recent", "new", "")
		coretest.Want(f, "messages", []string{c.InOrder("q"), c.InOrder("behind"), c.InOrder("new")}, []string{"first", "first", "first second"})
	})
}

func TestHistoryShowsOnlyCommittedMessages(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true})
	c := f.Client()
	c.DurableBound("amq.fanout", "q", "")
	for _, name := range []string{"open", "dropped", "committed"} {
		f.Succeeds(c.StageHeldAs(name, "amq.fanout", "", coretest.Persistent, name), c.StageHeldAs(name, "amq.direct", "k", coretest.Persistent, name), c.Flush())
	}
	c.RollBackEach("dropped")
	c.CommitEach("committed")
	f.Succeeds(c.BindQueue("amq.fanout", c.Durable("backfilled"), "", amqp.Table{"x-backfill-from": "first"}),
		c.BindQueue("amq.direct", c.Durable("rescued"), "k", amqp.Table{"x-rescue": true}))
	_, deleted := c.DeleteQueue("q", false, false)
	_, undone := c.Undo(past.Query{Queue: "q"}, false)
	f.Succeeds(deleted, undone)
	for _, name := range []string{"backfilled", "rescued", "q"} {
		coretest.Want(t, name, c.InOrder(name), "committed")
	}
}

func TestBindingWithARestoreGetsNoMessageThatWasHeldBefore(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 20})
	c, other := f.Client(), f.Client()
	c.DurableBound("amq.fanout", "q", "")
	for _, name := range []string{"own", "other"} {
		f.Succeeds(c.StageHeldAs(name, "amq.fanout", "", coretest.Persistent, name), c.Flush())
	}
	f.Succeeds(c.BindQueue("amq.fanout", c.Durable("backfilled"), "", amqp.Table{"x-backfill-from": "first"}))
	c.CommitEach("own")
	other.CommitEach("other")
	coretest.Want(t, "messages", []string{c.InOrder("q"), c.InOrder("backfilled")}, []string{"own other", ""})
}

func TestUndoOfADeletionRespectsTheOutcome(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 20})
		c := f.Client()
		c.Send(c.Durable("q"), "consumed", "returned", "ready")
		c.PrepareAs("x1", c.AcceptNext(c.WorkOf("q"), "q", 1))
		c.PrepareAs("x2", c.AcceptNext(c.WorkOf("q"), "q", 1))
		_, err := c.DeleteQueue("q", false, false)
		f.Succeeds(err)
		if restarts {
			f.Restart()
			c = f.Client()
		}
		c.CommitEach("x1")
		if _, err = c.Undo(past.Query{Queue: "q"}, false); err == nil || !strings.Contains(err.Error(), `transaction xid 1:"x2":"" has acknowledged`) {
			t.Errorf("undo with an open branch: %v", err)
		}
		c.RollBackEach("x2")
		u, err := c.Undo(past.Query{Queue: "q"}, false)
		f.Succeeds(err)
		coretest.Want(t, "undone", []any{c.InOrder("q"), u.Partial}, []any{"returned ready", false})
	}
}

func TestUndoneDeletionAndPurgeDoubleNothing(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 20})
	c := f.Client()
	c.Send(c.Durable("purged"), "accepted", "ready")
	c.PrepareAs("x", c.AcceptNext(c.WorkOf(c.Durable("deleted"), "held"), "purged", 1))
	_, purged := c.Purge("purged")
	_, deleted := c.DeleteQueue("deleted", false, false)
	f.Succeeds(purged, deleted)
	for _, name := range []string{"purged", "deleted"} {
		_, err := c.Undo(past.Query{Queue: name}, false)
		f.Succeeds(err)
	}
	coretest.Want(t, "ready", c.Ready("purged"), 1)
	c.CommitEach("x")
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(t, "purged queue", c.InOrder("purged"), "ready")
	coretest.Want(t, "queue with a new ID", c.InOrder("deleted"), "held")
}

func TestRollbackCountsAsAFailure(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)}})
	c.Send("q", "m")
	for _, left := range []int{1, 0} {
		c.PrepareAs("x", c.AcceptNext(c.WorkOf("q"), "q", 1))
		f.Restart()
		c = f.Client()
		c.RollBackEach("x")
		coretest.Want(t, "ready", c.Ready("q"), left)
	}
}

func TestDeletedVirtualHostDropsItsBranches(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	enter := func() *coretest.Client {
		changeAccess(f, coretest.PutHost("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
		return f.ClientOf(f.User("guest", "guest"), "v")
	}
	c := enter()
	c.HoldEach(c.Durable("q"), "m")
	c.PrepareAs("x", c.WorkOf("q", "x"))
	late := c.WorkOf("q", "late")
	coretest.SelectConfirms(t, c.Ch)
	f.Succeeds(c.Ch.StageDecision(coretest.BranchID("m"), true))
	changeAccess(f, access.DeleteVHost{Name: "v"})
	c.MustFlush()
	coretest.Want(t, "staged commit", awaitAnswers(c, 1), "1:1")
	coretest.Want(t, "late prepare is refused", late.Prepare(coretest.BranchID("x2"), coretest.BranchOwner) != nil, true)
	coretest.Want(t, "branches", c.BranchTable()+enter().BranchTable(), "")
	f.Crash(coretest.LoseIndex)
	coretest.Want(t, "after a crash", enter().BranchTable(), "")
}

func TestPrepareChecksPermissionsAgain(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	owner, ann := f.Client(), connectAs(f, "ann", ".*", ".*", ".*")
	owner.Send(owner.Durable("q"), "a")
	early, late, onePhase := ann.WorkOf("q", "early"), ann.AcceptNext(ann.WorkOf("q", "late"), "q", 1), ann.WorkOf("q", "late")
	ann.Disconnect()
	owner.PrepareAs("x", early)
	changeAccess(f, permitAnn("^other", ".*"))
	const text = "write access to exchange 'amq.default' in vhost '/' refused for user 'ann'"
	coretest.WantError(t, late.Prepare(coretest.BranchID("x2"), coretest.BranchOwner), refusal.Forbidden, text)
	coretest.WantError(t, onePhase.Commit(), refusal.Forbidden, text)
	changeAccess(f, access.DeleteUser{Name: "ann"})
	owner.CommitEach("x") // it was promised
	coretest.Want(t, "messages", owner.Drain("q"), "a+ early")
}

func TestPrepareChecksThePermissionToAcceptAgain(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	owner, ann := f.Client(), connectAs(f, "ann", ".*", ".*", ".*")
	owner.Send(owner.Durable("q"), "a")
	work := ann.AcceptNext(ann.WorkOf("q"), "q", 1)
	changeAccess(f, permitAnn(".*", "^other"))
	coretest.WantError(t, work.Prepare(coretest.BranchID("x"), coretest.BranchOwner), refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
	coretest.Want(t, "messages", owner.Drain("q"), "a+")
}

func TestBranchesAreLimited(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{MaxBranches: 3, MaxBranchMessages: 2, MaxBranchBytes: 100})
	c := f.Client()
	c.HoldEach(c.Durable("q"), "a", "a", "b")
	coretest.WantLimit(t, "messages", c.StageHeldAs("a", "", "q", coretest.Persistent, "a"), "at most 2 messages")
	coretest.WantLimit(t, "bytes", c.StageHeldAs("b", "", "q", coretest.Persistent, strings.Repeat("x", 80)), "at most 100 bytes")
	_, err := c.Ch.PublishTo(c.WorkOf("q", "1", "2"), coretest.Publication("", "q", coretest.Persistent, "3"))
	coretest.WantLimit(t, "work", err, "at most 2 messages")
	f.Succeeds(c.StageHeldAs("c", "", "q", coretest.Persistent, "c"))
	coretest.WantLimit(t, "staged branches", c.StageHeldAs("d", "", "q", coretest.Persistent, "d"), "limit of 3 open transactions")
	c.MustFlush()
	coretest.WantLimit(t, "prepare", c.WorkOf("q").Prepare(coretest.BranchID("x"), coretest.BranchOwner), "limit of 3 open transactions")
	c.RollBackEach("a")
	f.LimitObjectMemory(f.ObjectMemory())
	coretest.WantLimit(t, "memory", c.StageHeldAs("d", "", "q", coretest.Persistent, "d"), "no memory for another open transaction")
	c.CommitEach("b", "c")
	coretest.Want(t, "messages", c.Drain("q"), "b c")
}

func TestOutcomesAreForgottenInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coretest.OpenWith(t, broker.Config{OutcomeTime: 10 * time.Minute})
		c := f.Client()
		c.PrepareAs("x", c.WorkOf(c.Durable("q"), "x"))
		before := f.ObjectMemory()
		c.HoldEach("q", "early", "late")
		c.CommitEach("early")
		time.Sleep(6 * time.Minute)
		c.RollBackEach("late")
		time.Sleep(6 * time.Minute)
		coretest.Want(t, "branches", c.BranchTable(), "late rolled back 1+0, x prepared 1+0")
		coretest.Want(t, "charged", f.ObjectMemory() > before, true)
		f.Restart()
		c = f.Client()
		time.Sleep(6 * time.Minute)
		coretest.Want(t, "later", []any{c.BranchTable(), branchRecords(c), f.ObjectMemory()}, []any{"x prepared 1+0", 3, before}) // with the last decision
	})
}

func TestOutcomesTakeOnlyAPartOfTheMemory(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	const limit = 100 << 10
	f.LimitObjectMemory(limit)
	before := f.ObjectMemory()
	for i := range 1000 {
		f.Succeeds(c.Ch.StageDecision(coretest.BranchID(fmt.Sprint(i)), false))
	}
	c.MustFlush()
	_, oldest := c.VHost().Branches.Find(coretest.BranchID("0"))
	_, newest := c.VHost().Branches.Find(coretest.BranchID("999"))
	coretest.Want(t, "oldest, newest, within a third", []bool{oldest, newest, f.ObjectMemory()-before < limit/3}, []bool{false, true, true})
}

func TestBranchesAreDecidedOnAFullDisk(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, filler := f.Client(), f.Client()
	big := strings.Repeat("x", 4500) // more than what fill leaves
	c.PrepareAs("x", c.WorkOf(c.Durable("q"), big))
	c.HoldEach("q", "yes", "no")
	disk.Full.Store(true)
	filler.Fill(filler.Durable("filled"))
	w := c.WorkOf("q", big)
	if err := w.Prepare(coretest.BranchID("x2"), coretest.BranchOwner); !errors.Is(err, wal.ErrFull) {
		t.Fatalf("prepare: %v", err)
	}
	c.CommitEach("x")
	f.Succeeds(c.Ch.StageDecision(coretest.BranchID("yes"), true), c.Ch.StageDecision(coretest.BranchID("no"), false), c.Flush())
	coretest.Want(t, "ready", c.Ready("q"), 2)
	disk.Full.Store(false)
	f.Eventually("prepare", func() bool { return w.Prepare(coretest.BranchID("x2"), coretest.BranchOwner) == nil })
	coretest.Want(t, "branches", c.BranchTable(), "no rolled back 1+0, x2 prepared 1+0, yes committed 1+0")
}

// Not parallel, because it measures the heap.
func TestOpenBranchesFitTheirAccount(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{SegmentSize: 8 << 20})
	c := f.Client()
	c.HoldEach(c.Durable("q"), "first")
	n, body := int64(testsize.Pick(20_000, 20_000, 100_000)), strings.Repeat("x", 256)
	heap, charged := coretest.LiveHeap(), f.ObjectMemory()
	for i := range n {
		f.Succeeds(c.StageHeldAs(fmt.Sprintf("order-%030d", i), "", "q", coretest.Persistent, body))
		if i%100 == 99 {
			c.MustFlush()
		}
	}
	heap, charged = (coretest.LiveHeap()-heap)/n, (f.ObjectMemory()-charged)/n
	t.Logf("%d bytes each, %d charged", heap, charged)
	if heap > charged || charged > 200<<20/100_000/4 {
		t.Errorf("an open transactional message takes %d bytes, and is charged %d", heap, charged)
	}
}

// BenchmarkHeldMessage publishes, confirms, delivers and acknowledges persistent messages of 256 bytes, in batches of 100.
func BenchmarkHeldMessage(b *testing.B) {
	for _, held := range []bool{false, true} {
		b.Run(fmt.Sprint("held=", held), func(b *testing.B) {
			f := coretest.OpenWith(b, coretest.WithoutSyncs(broker.Config{SegmentSize: 64 << 20, CheckpointEvery: 5 * time.Second}))
			c := f.Client()
			coretest.SelectConfirms(b, c.Ch)
			c.MustConsume(c.Durable("q"), queue.Consumer{Tag: "c"})
			m, ids := coretest.Publication("", "q", coretest.Persistent, strings.Repeat("x", 256)), make([]broker.BranchID, 100)
			b.ReportAllocs()
			for n := 0; n < b.N; n += len(ids) {
				var err error
				for i := 0; i < len(ids) && err == nil; i++ {
					if held {
						ids[i] = broker.MessageID(coretest.BranchOwner, strconv.Itoa(n+i))
						_, err = c.Ch.PublishHeld(ids[i], "checks", m)
					} else {
						_, err = c.Ch.Publish(m)
					}
				}
				c.MustFlush()
				for i := 0; held && i < len(ids) && err == nil; i++ {
					err = c.Ch.StageDecision(ids[i], true)
				}
				f.Succeeds(err, c.Flush())
				c.Sink.Await(b, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) == len(ids) })
				c.Outlet.Sent(len(c.Sink.Take()), 256*int64(len(ids)))
				c.Ack(0, true)
			}
		})
	}
}

// A front end raises the disk alarm while it repeats a command for which there was no room.
func TestPrepareWaitsForDiskSpaceButNotForItself(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c, alarms := f.Client(), f.Broker.Alarms()
	c.Send(c.Durable("q"), "a")
	alarms.SetPeersFull(true)
	c.PrepareAs("x1", c.AcceptNext(c.VHost().NewWork(), "q", 1))
	w := c.WorkOf("q", "b")
	if err := w.Prepare(coretest.BranchID("x2"), coretest.BranchOwner); !errors.Is(err, wal.ErrFull) {
		t.Fatalf("prepare: %v", err)
	}
	defer alarms.Full()()
	alarms.SetPeersFull(false)
	c.PrepareAs("x2", w)
}
