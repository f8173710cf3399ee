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
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
	"github.com/millrace-mq/millrace/wal"
)

func TestWorkOutlivesItsSessionAndGivesCreditBack(t *testing.T) {
	t.Parallel()
	f := open(t)
	c, other := f.client(), f.client()
	c.send(c.durable("q"), "a", "b", "c")
	c.consume("q", queue.Consumer{Tag: "c", Limit: 1})
	kept, undone := c.workOf("q", "new"), c.workOf("q", "never")
	for i, w := range []*broker.Work{kept, undone} {
		c.received(1)
		f.succeeds(c.ch.AcceptInto(w, queue.Tag(i+1)))
	}
	want(t, "third delivery", c.received(1), "c")
	wantError(t, c.ch.AcceptInto(kept, 1), refusal.Precondition, "unknown delivery tag 1")
	c.close()
	want(t, "ready", other.ready("q"), 1)
	undone.Rollback()
	f.succeeds(kept.Commit())
	want(t, "memory", kept.Memory()+undone.Memory(), 0)
	want(t, "messages", other.drain("q"), "b+ c+ new")
	f.crash(loseIndex)
	want(t, "after a crash", f.client().inOrder("q"), "b c new")
}

func TestDecisionsKeepTheirPlaceAmongPublishes(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	selectConfirms(t, c.ch)
	c.holdEach(c.durable("q"), "m")
	c.stage(c.ch, "", "q", persistent, "before")
	c.f.succeeds(c.stageHeldAs("m", "", "q", persistent, "joined"), c.ch.StageDecision(branchID("m"), true), c.ch.StageDecision(branchID("m"), true))
	const decided = `transaction "m" of user "owner" #7 has already been committed`
	wantError(t, c.ch.StageDecision(branchID("m"), false), refusal.Precondition, decided)
	wantError(t, c.stageHeldAs("m", "", "q", persistent, "late"), refusal.Precondition, decided+"; use a new id")
	wantError(t, c.ch.StageDecision(branchID("n"), true), refusal.NotFound, `no transaction "n" of user "owner" #7 in vhost '/'`)
	c.send("q", "after")
	want(t, "refusals", c.awaitAnswers(6), "")
	want(t, "messages", c.drain("q"), "before m joined after")
}

func TestOperatorsOutcomeStaysUntilItIsForgotten(t *testing.T) {
	t.Parallel()
	c := open(t).client()
	vh, id := c.VHost(), branchID("x")
	c.prepareAs("x", c.workOf(c.durable("q"), "m"))
	wantError(t, vh.Forget(id), refusal.Precondition, `transaction xid 1:"x":"" has no outcome to forget; commit it or roll it back`)
	_, err := vh.Decide(id, true, broker.Decider{Operator: "admin", Record: 1})
	wantError(t, err, refusal.NotFound, `no transaction xid 1:"x":"" in vhost '/'`)
	c.endEach(true, anOperator, "x")
	info, err := vh.Decide(id, false, broker.Decider{})
	wantError(t, err, refusal.Precondition, `transaction xid 1:"x":"" has already been committed`)
	want(t, "branch", []any{info.Outcome, info.Operator, info.User}, []any{broker.Committed, "admin", branchOwner})
	wantError(t, c.workOf("q").Prepare(id, branchOwner), refusal.Precondition, `transaction xid 1:"x":"" has already been prepared`)
	c.f.succeeds(vh.Forget(id))
	want(t, "left", []any{c.branchTable(), c.branchRecords(), c.drain("q")}, []any{"", 0, "m"})
}

// Both connections stage before either flushes. The second has an ordinary message behind its step, which must not be harmed.
func TestLoserOfARaceChangesNothing(t *testing.T) {
	t.Parallel()
	type step func(*client) error
	commit := func(c *client) error { return c.ch.StageDecision(branchID("m"), true) }
	rollback := func(c *client) error { return c.ch.StageDecision(branchID("m"), false) }
	join := func(c *client) error { return c.stageHeldAs("m", "amq.fanout", "", keyed("joined"), "joined") }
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
				f := open(t)
				r, first, second := f.follow(), f.client(), f.client()
				first.deduplicating("q", amqp.Table{"x-message-deduplication": deduplicates})
				first.stream("s", nil)
				first.bind("amq.fanout", "q", "")
				first.bind("amq.fanout", "s", "")
				f.succeeds(first.stageHeldAs("m", "amq.fanout", "", keyed("m"), "m"), first.Flush())
				selectConfirms(t, second.ch)
				f.succeeds(test.first(first), test.second(second))
				second.stage(second.ch, "amq.fanout", "", keyed("plain"), "plain")
				f.succeeds(first.Flush(), second.Flush())
				want(t, "refusals", second.awaitAnswers(2), test.refusals)
				want(t, "messages", first.drain("q"), test.arrived)
				r.compare()
				table := first.branchTable()
				f.crash(loseIndex)
				c := f.client()
				want(t, "after a crash", c.inOrder("q")+"; "+c.branchTable(), test.arrived+"; "+table)
				words := strings.Fields(test.arrived)
				if got := f.readStream("s", "c", "first").offsets(len(words)); !strings.HasSuffix(got, fmt.Sprintf("%d=plain", len(words)-1)) {
					t.Errorf("the stream has %s", got)
				}
			})
		}
	}
}

func TestNoMessageIsTheDuplicateOfACommitThatLoses(t *testing.T) {
	t.Parallel()
	f := open(t)
	winner, loser := f.client(), f.client()
	winner.deduplicating("q", byCache(10))
	f.succeeds(winner.stageHeldAs("m", "", "q", keyed("k"), "held"), winner.Flush())
	f.succeeds(winner.ch.StageDecision(branchID("m"), false), loser.ch.StageDecision(branchID("m"), true))
	want(t, "full after the commit", loser.Full(), true)
	f.succeeds(winner.Flush(), loser.Flush())
	want(t, "full after the flush", loser.Full(), false)
	loser.post("", "q", keyed("k"), "plain")
	want(t, "messages", winner.drain("q"), "plain")
}

func TestConcurrentDecisionsAgreeOnOneOutcome(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("q")
	var committed []string
	for round := range testsize.Pick(10, 40, 2000) {
		name := fmt.Sprint([]string{"x", "m"}[round%2], round)
		if round%2 == 0 {
			c.prepareAs(name, c.workOf("q", name))
		} else {
			c.holdEach("q", name)
		}
		var deciders sync.WaitGroup
		var agreed [4]bool
		for i := range agreed {
			deciders.Go(func() {
				_, err := c.VHost().Decide(branchID(name), i%2 == 0, anOperator)
				agreed[i] = err == nil
			})
		}
		if deciders.Wait(); agreed[0] == agreed[1] || agreed[0] != agreed[2] || agreed[1] != agreed[3] {
			t.Fatalf("%s: commit, rollback, commit and rollback were accepted: %v", name, agreed)
		}
		if agreed[0] {
			committed = append(committed, name)
		}
	}
	want(t, "messages", c.drain("q"), strings.Join(committed, " "))
}

func TestHeldMessagesKeepTheirRoomInAFullQueue(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.refusing("q", 3)
	c.send(c.durable("in"), "a")
	c.prepareAs("x", c.workOf("q", "x"))
	selectConfirms(t, c.ch)
	c.holdEach("q", "m1", "m2", "m3")
	want(t, "refusals", c.awaitAnswers(3), "1:3")
	f.restart()
	c = f.client()
	err := c.acceptNext(c.workOf("q", "too many"), "in", 1).Prepare(branchID("x2"), branchOwner)
	wantError(t, err, refusal.Precondition, "queue 'q' exceeded maximum length")
	want(t, "one phase", c.workOf("q", "too many").Commit(), error(broker.ErrTransactionOverflows))
	want(t, "accepted entry", c.ready("in"), 1)
	c.send("q", "refused")
	c.rollBackEach("m2")
	c.send("q", "fits")
	c.commitEach("x", "m1")
	want(t, "messages", c.drain("q"), "fits x m1")
}

func TestCommitGoesToTheQueuesOfThePublish(t *testing.T) {
	afterEach(t, func(f *fixture, c *client) {
		for _, name := range []string{"stays", "unbound", "replaced"} {
			c.durableBound("amq.fanout", name, "")
		}
		c.bind("amq.fanout", c.queue(topology.QueueDeclaration{Name: "transient"}), "")
		f.succeeds(c.stageHeldAs("m", "amq.fanout", "", persistent, "m"), c.stageHeldAs("now", "amq.fanout", "", persistent, "now"), c.Flush())
		_, err := c.DeleteQueue("replaced", false, false)
		f.succeeds(err, c.UnbindQueue("amq.fanout", "unbound", "", nil))
		c.durableBound("amq.fanout", "replaced", "")
		c.durableBound("amq.fanout", "late", "")
		c.commitEach("now")
	}, func(f *fixture, c *client) {
		c.bind("amq.fanout", c.queue(topology.QueueDeclaration{Name: "transient"}), "")
		c.commitEach("m")
		for name, expected := range map[string]string{"stays": "now m", "unbound": "now m", "replaced": "", "late": "", "transient": ""} {
			want(f, name, c.inOrder(name), expected)
		}
	})
}

func TestLifetimesAndDelaysCountFromTheCommit(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			f := open(t)
			c := f.client()
			c.delayedExchange("later", "direct", "delayed", "")
			c.queue(topology.QueueDeclaration{Name: "ttl", Durable: true, Arguments: amqp.Table{"x-message-ttl": int32(60_000)}})
			f.succeeds(
				c.stageHeldAs("m", "", "ttl", persistent, "m"),
				c.stageHeldAs("m", "", c.durable("expiring"), amqp.Properties{Expiration: "60000"}, "m"),
				c.stageHeldAs("m", "later", "", delay(60_000, nil), "m"),
				c.stageHeldAs("m", "", c.durable("scheduled"), amqp.Properties{Headers: delayedBy(time.Minute)}, "m"), c.Flush())
			if time.Sleep(10 * time.Minute); restarts {
				f.restart()
				c = f.client()
			}
			c.commitEach("m")
			for _, expected := range [][]int{{1, 1, 0, 0}, {0, 0, 1, 1}} {
				time.Sleep(40 * time.Second)
				want(t, "ready", []int{c.ready("ttl"), c.ready("expiring"), c.ready("delayed"), c.ready("scheduled")}, expected)
			}
		})
	}
}

func TestOnlyCommittedMessagesCountForDeduplicationAndHistory(t *testing.T) {
	afterEach(t, func(f *fixture, c *client) {
		c.deduplicating("q", byCache(10))
		c.exchange(topology.ExchangeDeclaration{Name: "once", Type: "x-message-deduplication", Durable: true, Arguments: amqp.Table{"x-cache-size": int32(10)}})
		c.durableBound("once", "behind", "")
		c.historyExchange("recent", nil)
		for _, name := range []string{"dropped", "first", "second"} {
			f.succeeds(c.stageHeldAs(name, "", "q", keyed("k"), name), c.stageHeldAs(name, "once", "", keyed("k"), name),
				c.stageHeldAs(name, "recent", "", persistent, name))
		}
		c.flush()
	}, func(f *fixture, c *client) {
		c.rollBackEach("dropped")
		c.commitEach("first", "second")
		c.durableBound("recent", "new", "")
		want(f, "messages", []string{c.inOrder("q"), c.inOrder("behind"), c.inOrder("new")}, []string{"first", "first", "first second"})
	})
}

func TestHistoryShowsOnlyCommittedMessages(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{RetainBytes: 1 << 20, KeepUnroutable: true})
	c := f.client()
	c.durableBound("amq.fanout", "q", "")
	for _, name := range []string{"open", "dropped", "committed"} {
		f.succeeds(c.stageHeldAs(name, "amq.fanout", "", persistent, name), c.stageHeldAs(name, "amq.direct", "k", persistent, name), c.Flush())
	}
	c.rollBackEach("dropped")
	c.commitEach("committed")
	f.succeeds(c.BindQueue("amq.fanout", c.durable("backfilled"), "", amqp.Table{"x-backfill-from": "first"}),
		c.BindQueue("amq.direct", c.durable("rescued"), "k", amqp.Table{"x-rescue": true}))
	_, deleted := c.DeleteQueue("q", false, false)
	_, undone := c.Undo(past.Query{Queue: "q"}, false)
	f.succeeds(deleted, undone)
	for _, name := range []string{"backfilled", "rescued", "q"} {
		want(t, name, c.inOrder(name), "committed")
	}
}

func TestBindingWithARestoreGetsNoMessageThatWasHeldBefore(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{RetainBytes: 1 << 20})
	c, other := f.client(), f.client()
	c.durableBound("amq.fanout", "q", "")
	for _, name := range []string{"own", "other"} {
		f.succeeds(c.stageHeldAs(name, "amq.fanout", "", persistent, name), c.Flush())
	}
	f.succeeds(c.BindQueue("amq.fanout", c.durable("backfilled"), "", amqp.Table{"x-backfill-from": "first"}))
	c.commitEach("own")
	other.commitEach("other")
	want(t, "messages", []string{c.inOrder("q"), c.inOrder("backfilled")}, []string{"own other", ""})
}

func TestUndoOfADeletionRespectsTheOutcome(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		f := openWith(t, broker.Config{RetainBytes: 1 << 20})
		c := f.client()
		c.send(c.durable("q"), "consumed", "returned", "ready")
		c.prepareAs("x1", c.acceptNext(c.workOf("q"), "q", 1))
		c.prepareAs("x2", c.acceptNext(c.workOf("q"), "q", 1))
		_, err := c.DeleteQueue("q", false, false)
		if f.succeeds(err); restarts {
			f.restart()
			c = f.client()
		}
		c.commitEach("x1")
		if _, err = c.Undo(past.Query{Queue: "q"}, false); err == nil || !strings.Contains(err.Error(), `transaction xid 1:"x2":"" has acknowledged`) {
			t.Errorf("undo with an open branch: %v", err)
		}
		c.rollBackEach("x2")
		u, err := c.Undo(past.Query{Queue: "q"}, false)
		f.succeeds(err)
		want(t, "undone", []any{c.inOrder("q"), u.Partial}, []any{"returned ready", false})
	}
}

func TestUndoneDeletionAndPurgeDoubleNothing(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{RetainBytes: 1 << 20})
	c := f.client()
	c.send(c.durable("purged"), "accepted", "ready")
	c.prepareAs("x", c.acceptNext(c.workOf(c.durable("deleted"), "held"), "purged", 1))
	_, purged := c.Purge("purged")
	_, deleted := c.DeleteQueue("deleted", false, false)
	f.succeeds(purged, deleted)
	for _, name := range []string{"purged", "deleted"} {
		_, err := c.Undo(past.Query{Queue: name}, false)
		f.succeeds(err)
	}
	want(t, "ready", c.ready("purged"), 1)
	c.commitEach("x")
	f.crash(loseIndex)
	c = f.client()
	want(t, "purged queue", c.inOrder("purged"), "ready")
	want(t, "queue with a new ID", c.inOrder("deleted"), "held")
}

func TestRollbackCountsAsAFailure(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)}})
	c.send("q", "m")
	for _, left := range []int{1, 0} {
		c.prepareAs("x", c.acceptNext(c.workOf("q"), "q", 1))
		f.restart()
		c = f.client()
		c.rollBackEach("x")
		want(t, "ready", c.ready("q"), left)
	}
}

func TestDeletedVirtualHostDropsItsBranches(t *testing.T) {
	t.Parallel()
	f := open(t)
	enter := func() *client {
		f.change(host("v"), access.SetPermission{Permission: access.Permission{User: "guest", VHost: "v", Configure: ".*", Write: ".*", Read: ".*"}})
		return f.clientOf(f.user("guest", "guest"), "v")
	}
	c := enter()
	c.holdEach(c.durable("q"), "m")
	c.prepareAs("x", c.workOf("q", "x"))
	late := c.workOf("q", "late")
	selectConfirms(t, c.ch)
	f.succeeds(c.ch.StageDecision(branchID("m"), true))
	f.change(access.DeleteVHost{Name: "v"})
	c.flush()
	want(t, "staged commit", c.awaitAnswers(1), "1:1")
	want(t, "late prepare is refused", late.Prepare(branchID("x2"), branchOwner) != nil, true)
	want(t, "branches", c.branchTable()+enter().branchTable(), "")
	f.crash(loseIndex)
	want(t, "after a crash", enter().branchTable(), "")
}

func TestPrepareChecksPermissionsAgain(t *testing.T) {
	t.Parallel()
	f := open(t)
	owner, ann := f.client(), f.as("ann", ".*", ".*", ".*")
	owner.send(owner.durable("q"), "a")
	early, late, onePhase := ann.workOf("q", "early"), ann.acceptNext(ann.workOf("q", "late"), "q", 1), ann.workOf("q", "late")
	ann.close()
	owner.prepareAs("x", early)
	f.change(permitAnn("^other", ".*"))
	const text = "write access to exchange 'amq.default' in vhost '/' refused for user 'ann'"
	wantError(t, late.Prepare(branchID("x2"), branchOwner), refusal.Forbidden, text)
	wantError(t, onePhase.Commit(), refusal.Forbidden, text)
	f.change(access.DeleteUser{Name: "ann"})
	owner.commitEach("x") // it was promised
	want(t, "messages", owner.drain("q"), "a+ early")
}

func TestPrepareChecksThePermissionToAcceptAgain(t *testing.T) {
	t.Parallel()
	f := open(t)
	owner, ann := f.client(), f.as("ann", ".*", ".*", ".*")
	owner.send(owner.durable("q"), "a")
	work := ann.acceptNext(ann.workOf("q"), "q", 1)
	f.change(permitAnn(".*", "^other"))
	wantError(t, work.Prepare(branchID("x"), branchOwner), refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
	want(t, "messages", owner.drain("q"), "a+")
}

func TestBranchesAreLimited(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{MaxBranches: 3, MaxBranchMessages: 2, MaxBranchBytes: 100})
	c := f.client()
	c.holdEach(c.durable("q"), "a", "a", "b")
	wantLimit(t, "messages", c.stageHeldAs("a", "", "q", persistent, "a"), "at most 2 messages")
	wantLimit(t, "bytes", c.stageHeldAs("b", "", "q", persistent, strings.Repeat("x", 80)), "at most 100 bytes")
	_, err := c.ch.PublishTo(c.workOf("q", "1", "2"), publication("", "q", persistent, "3"))
	wantLimit(t, "work", err, "at most 2 messages")
	f.succeeds(c.stageHeldAs("c", "", "q", persistent, "c"))
	wantLimit(t, "staged branches", c.stageHeldAs("d", "", "q", persistent, "d"), "limit of 3 open transactions")
	c.flush()
	wantLimit(t, "prepare", c.workOf("q").Prepare(branchID("x"), branchOwner), "limit of 3 open transactions")
	c.rollBackEach("a")
	f.limitObjectMemory(f.objectMemory())
	wantLimit(t, "memory", c.stageHeldAs("d", "", "q", persistent, "d"), "no memory for another open transaction")
	c.commitEach("b", "c")
	want(t, "messages", c.drain("q"), "b c")
}

func TestOutcomesAreForgottenInTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := openWith(t, broker.Config{OutcomeTime: 10 * time.Minute})
		c := f.client()
		c.prepareAs("x", c.workOf(c.durable("q"), "x"))
		before := f.objectMemory()
		c.holdEach("q", "early", "late")
		c.commitEach("early")
		time.Sleep(6 * time.Minute)
		c.rollBackEach("late")
		time.Sleep(6 * time.Minute)
		want(t, "branches", c.branchTable(), "late rolled back 1+0, x prepared 1+0")
		want(t, "charged", f.objectMemory() > before, true)
		f.restart()
		c = f.client()
		time.Sleep(6 * time.Minute)
		want(t, "later", []any{c.branchTable(), c.branchRecords(), f.objectMemory()}, []any{"x prepared 1+0", 3, before}) // with the last decision
	})
}

func TestOutcomesTakeOnlyAPartOfTheMemory(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	const limit = 100 << 10
	f.limitObjectMemory(limit)
	before := f.objectMemory()
	for i := range 1000 {
		f.succeeds(c.ch.StageDecision(branchID(fmt.Sprint(i)), false))
	}
	c.flush()
	_, oldest := c.VHost().Branches.Find(branchID("0"))
	_, newest := c.VHost().Branches.Find(branchID("999"))
	want(t, "oldest, newest, within a third", []bool{oldest, newest, f.objectMemory()-before < limit/3}, []bool{false, true, true})
}

func TestBranchesAreDecidedOnAFullDisk(t *testing.T) {
	t.Parallel()
	f, disk := openFull(t)
	c, filler := f.client(), f.client()
	big := strings.Repeat("x", 4500) // more than what fill leaves
	c.prepareAs("x", c.workOf(c.durable("q"), big))
	c.holdEach("q", "yes", "no")
	disk.full.Store(true)
	filler.fill(filler.durable("filled"))
	w := c.workOf("q", big)
	if err := w.Prepare(branchID("x2"), branchOwner); !errors.Is(err, wal.ErrFull) {
		t.Fatalf("prepare: %v", err)
	}
	c.commitEach("x")
	f.succeeds(c.ch.StageDecision(branchID("yes"), true), c.ch.StageDecision(branchID("no"), false), c.Flush())
	want(t, "ready", c.ready("q"), 2)
	disk.full.Store(false)
	f.eventually("prepare", func() bool { return w.Prepare(branchID("x2"), branchOwner) == nil })
	want(t, "branches", c.branchTable(), "no rolled back 1+0, x2 prepared 1+0, yes committed 1+0")
}

// Not parallel, because it measures the heap.
func TestOpenBranchesFitTheirAccount(t *testing.T) {
	f := openWith(t, broker.Config{SegmentSize: 8 << 20})
	c := f.client()
	c.holdEach(c.durable("q"), "first")
	n, body := int64(testsize.Pick(20_000, 20_000, 100_000)), strings.Repeat("x", 256)
	heap, charged := liveHeap(), f.objectMemory()
	for i := range n {
		if f.succeeds(c.stageHeldAs(fmt.Sprintf("order-%030d", i), "", "q", persistent, body)); i%100 == 99 {
			c.flush()
		}
	}
	heap, charged = (liveHeap()-heap)/n, (f.objectMemory()-charged)/n
	if t.Logf("%d bytes each, %d charged", heap, charged); heap > charged || charged > 200<<20/100_000/4 {
		t.Errorf("an open transactional message takes %d bytes, and is charged %d", heap, charged)
	}
}

// BenchmarkHeldMessage publishes, confirms, delivers and acknowledges persistent messages of 256 bytes, in batches of 100.
func BenchmarkHeldMessage(b *testing.B) {
	for _, held := range []bool{false, true} {
		b.Run(fmt.Sprint("held=", held), func(b *testing.B) {
			f := openWith(b, withoutSyncs(broker.Config{SegmentSize: 64 << 20, CheckpointEvery: 5 * time.Second}))
			c := f.client()
			selectConfirms(b, c.ch)
			c.consume(c.durable("q"), queue.Consumer{Tag: "c"})
			m, ids := publication("", "q", persistent, strings.Repeat("x", 256)), make([]broker.BranchID, 100)
			b.ReportAllocs()
			for n := 0; n < b.N; n += len(ids) {
				var err error
				for i := 0; i < len(ids) && err == nil; i++ {
					if held {
						ids[i] = broker.MessageID(branchOwner, strconv.Itoa(n+i))
						_, err = c.ch.PublishHeld(ids[i], "checks", m)
					} else {
						_, err = c.ch.Publish(m)
					}
				}
				c.flush()
				for i := 0; held && i < len(ids) && err == nil; i++ {
					err = c.ch.StageDecision(ids[i], true)
				}
				f.succeeds(err, c.Flush())
				c.sink.await(b, "deliveries", func() bool { return len(c.sink.mu.deliveries) == len(ids) })
				c.Outlet.Sent(len(c.sink.take()), 256*int64(len(ids)))
				c.ack(0, true)
			}
		})
	}
}

// A front end raises the disk alarm while it repeats a command for which there was no room.
func TestPrepareWaitsForDiskSpaceButNotForItself(t *testing.T) {
	t.Parallel()
	f := open(t)
	c, alarms := f.client(), f.broker.Alarms()
	c.send(c.durable("q"), "a")
	alarms.SetPeersFull(true)
	c.prepareAs("x1", c.acceptNext(c.VHost().NewWork(), "q", 1))
	w := c.workOf("q", "b")
	if err := w.Prepare(branchID("x2"), branchOwner); !errors.Is(err, wal.ErrFull) {
		t.Fatalf("prepare: %v", err)
	}
	defer alarms.Full()()
	alarms.SetPeersFull(false)
	c.prepareAs("x2", w)
}
