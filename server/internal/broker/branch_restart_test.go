package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// leaveBranches leaves branches in every state, and returns what the table says of them.
func leaveBranches(f *fixture, c *client) map[broker.BranchID]broker.BranchInfo {
	c.durable("out")
	c.send(c.durable("in"), "gone", "a", "b", "c", "d")
	c.prepareAs("xdone", c.acceptNext(c.workOf("out", "done"), "in", 1))
	c.commitEach("xdone")
	c.prepareAs("xback", c.acceptNext(c.workOf("out", "never"), "in", 2))
	c.rollBackEach("xback")
	c.prepareAs("x1", c.acceptNext(c.workOf("out", "1a", "1b"), "in", 2))
	c.prepareAs("x2", c.acceptNext(c.workOf("out", "never"), "in", 1))
	transient := c.VHost().NewWork()
	_, err := c.ch.PublishTo(transient, publication("", "out", amqp.Properties{}, "transient"))
	c.prepareAs("xtransient", transient)
	c.prepareAs("xforced", c.workOf("out", "never"))
	c.prepareAs("xforgotten", c.workOf("out"))
	c.endEach(false, anOperator, "xforced", "xforgotten")
	f.succeeds(err, c.VHost().Forget(branchID("xforgotten")))

	c.holdEach("out", "open", "open", "yes", "no")
	for range 2 {
		var batch state.Batch
		want(f, "checked", batch.Checked(c.VHost().Host.Host, branchID("open"), f.broker.Now()), true)
		f.succeeds(c.VHost().StoreBatch(&batch))
	}
	f.succeeds(c.ch.StageDecision(branchID("yes"), true), c.ch.StageDecision(branchID("no"), false))
	f.succeeds(c.stageHeldAs("quick", "", "out", persistent, "quick"), c.ch.StageDecision(branchID("quick"), true))
	f.succeeds(c.ch.StageDecision(branchID("yes"), true), c.ch.StageDecision(branchID("unsent"), false))
	c.flush()

	left := make(map[broker.BranchID]broker.BranchInfo)
	for b := range c.VHost().Branches.List(broker.XABranches | broker.OpenMessages | broker.DecidedMessages) {
		left[b.ID], _ = c.VHost().Branches.Find(b.ID)
	}
	return left
}

func checkBranches(f *fixture, c *client, left map[broker.BranchID]broker.BranchInfo) {
	f.Helper()
	want(f, "branches", c.branchTable(), "no rolled back 1+0, open prepared 2+0, quick committed 1+0, unsent rolled back 0+0, "+
		"x1 prepared 2+2, x2 prepared 1+1, xforced rolled back 1+0, xtransient prepared 1+0, yes committed 1+0")
	for id, before := range left {
		now, _ := c.VHost().Branches.Find(id)
		want(f, id.String(), now, before)
	}
	want(f, "check-backs", left[branchID("open")].Checks, 2)
	want(f, "queues", left[branchID("x1")].Queues, []string{"in", "out"})
	want(f, "ready", []int{c.ready("in"), c.ready("out")}, []int{1, 3})

	c.commitEach("yes", "x1", "open", "xtransient")
	c.rollBackEach("no", "x2")
	_, err := c.VHost().Decide(branchID("no"), true, broker.Decider{})
	wantError(f, err, refusal.Precondition, `transaction "no" of user "owner" #7 has already been rolled back`)
	want(f, "in", c.inOrder("in"), "c d")
	want(f, "out", c.inOrder("out"), "done yes quick 1a 1b open open transient")
	want(f, "records of the outcomes", c.branchRecords(), 6)

	f.crash(loseIndex)
	c = f.client()
	want(f, "in, after a crash", c.inOrder("in"), "c d")
	want(f, "out, after a crash", c.inOrder("out"), "done yes quick 1a 1b open open")
	want(f, "records, after a crash", c.branchRecords(), 6)
}

func TestBranchesOutlastEveryEnd(t *testing.T) {
	t.Parallel()
	for _, end := range ends {
		for name, meanwhile := range map[string]func(*fixture){
			"at once":          func(*fixture) {},
			"after compaction": func(f *fixture) { f.traffic(200); f.pass(); f.relocated() },
		} {
			t.Run(end.name+" "+name, func(t *testing.T) {
				t.Parallel()
				f := openWith(t, smallFiles)
				left := leaveBranches(f, f.client())
				meanwhile(f)
				end.end(f)
				checkBranches(f, f.client(), left)
			})
		}
	}
}

func TestBackupHasTheBranches(t *testing.T) {
	t.Parallel()
	f := open(t)
	c, to := f.client(), filepath.Join(t.TempDir(), "backup")
	left := leaveBranches(f, c)
	_, err := f.broker.Backup(t.Context(), to)
	f.succeeds(err)
	c.rollBackEach("x1", "open")
	f.stop()
	f.cfg.Data = to
	f.start()
	checkBranches(f, f.client(), left)
}

func TestFollowerTakesOverTheBranches(t *testing.T) {
	t.Parallel()
	f := open(t)
	r := f.follow()
	left := leaveBranches(f, f.client())
	r.compare()
	r.stop()
	r.start()
	r.compare()
	leader := r.promote(broker.Clock{})
	checkBranches(leader, leader.client(), left)
}

// The log learns later that a decided branch's records have left the hidden queue. A crash comes first here.
func TestOutcomeRecordAloneEndsABranch(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.durable("out")
	c.send(c.durable("in"), "a", "b")
	c.acceptNext(c.workOf("out"), "in", 2).Rollback() // so that the log has a horizon
	f.broker.FlushJournal()
	w := c.acceptNext(c.workOf("out", "first"), "in", 1)
	f.broker.StopWorkers()
	c.prepareAs("x", w)
	c.commitEach("x")
	c.prepareAs("x", c.workOf("out", "second")) // the same ID again
	c.holdEach("out", "m")
	c.commitEach("m")
	f.crash()
	c = f.client()
	want(t, "branches", c.branchTable(), "m committed 1+0, x prepared 1+0")
	c.commitEach("m", "x")
	want(t, "messages", c.inOrder("in")+", "+c.inOrder("out"), "b, first m second")
	want(t, "records", c.branchRecords(), 1)
}

func TestIDOfAForgottenOutcomeBeginsANewBranch(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.holdEach(c.durable("q"), "m")
	f.broker.StopWorkers() // the log does not learn that the outcome is forgotten
	c.commitEach("m")
	vh := c.VHost()
	vh.LockQueues()
	vh.Branches.Sweep(f.broker.Now() + 25*time.Hour.Milliseconds())
	vh.UnlockUnchecked() // no dispatch: the log must not learn of the sweep before the crash
	c.holdEach("q", "m")
	f.crash()
	c = f.client()
	want(t, "state", []any{c.branchTable(), c.branchRecords(), c.ready("q")}, []any{"m prepared 1+0", 2, 1}) // with the last decision
}

func TestTornBatchLeavesNoPartOfAPrepareOrACommit(t *testing.T) {
	t.Parallel()
	for torn, expected := range map[string]string{"prepare": "; a; ", "commit": "x prepared 2+1; ; "} {
		t.Run(torn, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			c := f.client()
			c.durable("out")
			c.send(c.durable("in"), "a")
			w := c.acceptNext(c.workOf("out", "first", "second message"), "in", 1)
			f.broker.StopWorkers()
			if c.prepareAs("x", w); torn == "commit" {
				c.commitEach("x")
			}
			f.crash(func(folder string) { tearLast(t, folder, "second message") })
			c = f.client()
			want(t, "state", c.branchTable()+"; "+c.inOrder("in")+"; "+c.inOrder("out"), expected)
		})
	}
}

// tearLast zeroes the log from the last occurrence of a text on.
func tearLast(t *testing.T, folder, text string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(folder, "log", "0*.seg"))
	data, err := os.ReadFile(files[len(files)-1])
	want(t, "read", err, nil)
	clear(data[bytes.LastIndex(data, []byte(text)):])
	want(t, "write", os.WriteFile(files[len(files)-1], data, 0o640), nil)
}

func TestNoRuleTouchesAcceptedEntries(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		arguments amqp.Table
		harm      func(*client)
	}{
		"ttl":              {amqp.Table{"x-message-ttl": int32(1000)}, func(*client) {}},
		"consumer timeout": {amqp.Table{"x-consumer-timeout": int32(1000)}, func(*client) {}},
		"length":           {amqp.Table{"x-max-length": int32(1)}, func(c *client) { c.send("q", "n1", "n2") }},
		"priorities":       {amqp.Table{"x-max-priority": int32(5)}, func(*client) {}},
		"last value": {amqp.Table{"x-last-value-key": "k"}, func(c *client) {
			c.sendWith("q", "newer", amqp.Table{"k": "v"})
		}},
		"purge": {nil, func(c *client) {
			c.send("q", "n")
			_, err := c.Purge("q")
			c.f.succeeds(err)
		}},
		"seek": {nil, func(c *client) {
			c.send("q", "n")
			c.seek("q", time.Now())
		}},
		"move": {nil, func(c *client) {
			c.send("q", "n")
			c.wantMove("q", broker.Address{Queue: c.durable("other")}, nil, broker.MoveResult{Moved: 1, Gone: 1})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := openWith(t, broker.Config{RetainBytes: 1 << 20})
				c := f.client()
				c.queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: test.arguments})
				c.sendNow("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Priority: 3, Headers: amqp.Table{"k": "v"}}, "accepted")
				c.flush()
				record := f.broker.LastInLog()
				c.prepareAs("x", c.acceptNext(c.workOf("q"), "q", 1))
				for _, end := range []func(){f.restart, func() { f.crash(loseIndex) }, func() {}} {
					time.Sleep(time.Millisecond) // so that a seek passes the entry
					synctest.Wait()
					test.harm(c)
					time.Sleep(2 * time.Minute)
					want(t, "entry", c.entryState("q", record), "in flight")
					end()
					c = f.client()
				}
				c.commitEach("x")
				want(t, "entry after the commit", c.entryState("q", record), "gone")
			})
		})
	}
}

func (c *client) entryState(queueName string, record segment.LSN) string {
	vh := c.VHost()
	q := vh.QueueNamed(queueName)
	vh.LockQueues()
	defer vh.UnlockQuiet()
	taken, err := q.Taken()
	switch {
	case err != nil:
		return fmt.Sprint(err)
	case slices.Contains(taken, record):
		return "in flight"
	case q.Has(record):
		return "ready"
	}
	return "gone"
}

func TestDamagedHeldMessageLeavesItsBranchOpen(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	c.prepareAs("x", c.workOf(c.durable("q"), "intact", "to be damaged"))
	f.restart()
	f.flipBitIn("to be damaged")
	c = f.client()
	_, err := c.VHost().Decide(branchID("x"), true, broker.Decider{})
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || refused.Cause != refusal.Broken {
		t.Errorf("commit: %v", err)
	}
	want(t, "state", fmt.Sprint(c.branchTable(), "; ", c.ready("q")), "x prepared 2+0; 0")
	f.flipBitIn("uo be damaged")
	c.commitEach("x")
	want(t, "messages", c.inOrder("q"), "intact to be damaged")
}

func TestBranchThatHasLostARecordIsNotCommitted(t *testing.T) {
	t.Parallel()
	for text, name := range map[string]string{"owner": "x", "last of x": "x", "first of m": "m"} {
		for _, harm := range []func(string){func(string) {}, loseIndex} {
			f := open(t)
			c := f.client()
			c.prepareAs("x", c.workOf(c.durable("q"), "first of x", "last of x"))
			f.succeeds(c.stageHeldAs("m", "", "q", persistent, "first of m"), c.stageHeldAs("m", "", "q", persistent, "last of m"), c.Flush())
			f.stop()
			f.flipBitIn(text)
			harm(f.cfg.Data)
			b, err := broker.Open(f.cfg) // not the fixture's, which verifies the log
			if err != nil {
				t.Fatal(err)
			}
			_, err = b.VHost("/").Decide(branchID(name), true, broker.Decider{})
			wantError(t, err, refusal.Broken, fmt.Sprintf("transaction %s cannot be committed: damage to the log has taken some of its records; "+
				"roll it back, or restore a backup", branchID(name)))
			_, err = b.VHost("/").Decide(branchID(name), false, broker.Decider{})
			f.succeeds(err, b.Close())
		}
	}
}

// Older versions refuse the queue's purpose, and quote it.
func TestOnlyAFolderThatHasHadBranchesNamesThem(t *testing.T) {
	t.Parallel()
	f := open(t)
	c := f.client()
	named := func() (found bool) {
		f.succeeds(f.broker.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			found = found || bytes.Contains(r.Payload(), []byte(schema.BranchPurpose))
		}))
		return found
	}
	f.succeeds(c.workOf(c.durable("q"), "one phase").Commit())
	_, err := c.VHost().Decide(branchID("x"), false, broker.Decider{})
	wantError(t, err, refusal.NotFound, `no transaction xid 1:"x":"" in vhost '/'`)
	want(t, "named before", named(), false)
	c.holdEach("q", "m")
	want(t, "named afterwards", named(), true)
}

func TestBranchesWaitForTheClustersFeatureLevel(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{Cluster: &grouptest.Cluster{Outdated: true}})
	c := f.client()
	const text = "prepared transactions need the cluster's feature level 2; upgrade and start all nodes"
	wantError(t, c.stageHeldAs("m", "", c.durable("q"), persistent, "m"), refusal.Precondition, text)
	wantError(t, c.workOf("q", "m").Prepare(branchID("x"), branchOwner), refusal.Precondition, text)
	want(t, "declared", c.VHost().Branches.InUse(), false)
}
