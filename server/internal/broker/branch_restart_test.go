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
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// leaveBranches leaves branches in every state, and returns what the table says of them.
func leaveBranches(f *coretest.Fixture, c *coretest.Client) map[broker.BranchID]broker.BranchInfo {
	c.Durable("out")
	c.Send(c.Durable("in"), "gone", "a", "b", "c", "d")
	c.PrepareAs("xdone", c.AcceptNext(c.WorkOf("out", "done"), "in", 1))
	c.CommitEach("xdone")
	c.PrepareAs("xback", c.AcceptNext(c.WorkOf("out", "never"), "in", 2))
	c.RollBackEach("xback")
	c.PrepareAs("x1", c.AcceptNext(c.WorkOf("out", "1a", "1b"), "in", 2))
	c.PrepareAs("x2", c.AcceptNext(c.WorkOf("out", "never"), "in", 1))
	transient := c.VHost().NewWork()
	_, err := c.Ch.PublishTo(transient, coretest.Publication("", "out", amqp.Properties{}, "transient"))
	c.PrepareAs("xtransient", transient)
	c.PrepareAs("xforced", c.WorkOf("out", "never"))
	c.PrepareAs("xforgotten", c.WorkOf("out"))
	c.EndEach(false, coretest.AnOperator, "xforced", "xforgotten")
	f.Succeeds(err, c.VHost().Forget(coretest.BranchID("xforgotten")))

	c.HoldEach("out", "open", "open", "yes", "no")
	for range 2 {
		var batch state.Batch
		coretest.Want(f, "checked", batch.Checked(c.VHost().Host.Host, coretest.BranchID("open"), f.Broker.Now()), true)
		f.Succeeds(c.VHost().StoreBatch(&batch))
	}
	f.Succeeds(c.Ch.StageDecision(coretest.BranchID("yes"), true), c.Ch.StageDecision(coretest.BranchID("no"), false))
	f.Succeeds(c.StageHeldAs("quick", "", "out", coretest.Persistent, "quick"), c.Ch.StageDecision(coretest.BranchID("quick"), true))
	f.Succeeds(c.Ch.StageDecision(coretest.BranchID("yes"), true), c.Ch.StageDecision(coretest.BranchID("unsent"), false))
	c.MustFlush()

	left := make(map[broker.BranchID]broker.BranchInfo)
	for b := range c.VHost().Branches.List(broker.XABranches | broker.OpenMessages | broker.DecidedMessages) {
		left[b.ID], _ = c.VHost().Branches.Find(b.ID)
	}
	return left
}

func checkBranches(f *coretest.Fixture, c *coretest.Client, left map[broker.BranchID]broker.BranchInfo) {
	f.Helper()
	coretest.Want(f, "branches", c.BranchTable(), "no rolled back 1+0, open prepared 2+0, quick committed 1+0, unsent rolled back 0+0, "+
		"x1 prepared 2+2, x2 prepared 1+1, xforced rolled back 1+0, xtransient prepared 1+0, yes committed 1+0")
	for id, before := range left {
		now, _ := c.VHost().Branches.Find(id)
		coretest.Want(f, id.String(), now, before)
	}
	coretest.Want(f, "check-backs", left[coretest.BranchID("open")].Checks, 2)
	coretest.Want(f, "queues", left[coretest.BranchID("x1")].Queues, []string{"in", "out"})
	coretest.Want(f, "ready", []int{c.Ready("in"), c.Ready("out")}, []int{1, 3})

	c.CommitEach("yes", "x1", "open", "xtransient")
	c.RollBackEach("no", "x2")
	_, err := c.VHost().Decide(coretest.BranchID("no"), true, broker.Decider{})
	coretest.WantError(f, err, refusal.Precondition, `transaction "no" of user "owner" #7 has already been rolled back`)
	coretest.Want(f, "in", c.InOrder("in"), "c d")
	coretest.Want(f, "out", c.InOrder("out"), "done yes quick 1a 1b open open transient")
	coretest.Want(f, "records of the outcomes", branchRecords(c), 6)

	f.Crash(coretest.LoseIndex)
	c = f.Client()
	coretest.Want(f, "in, after a crash", c.InOrder("in"), "c d")
	coretest.Want(f, "out, after a crash", c.InOrder("out"), "done yes quick 1a 1b open open")
	coretest.Want(f, "records, after a crash", branchRecords(c), 6)
}

func TestBranchesOutlastEveryEnd(t *testing.T) {
	t.Parallel()
	for _, end := range coretest.Ends {
		for name, meanwhile := range map[string]func(*coretest.Fixture){
			"at once":          func(*coretest.Fixture) {},
			"after compaction": func(f *coretest.Fixture) { f.Traffic(200); f.Pass(); f.Compacted() },
		} {
			t.Run(end.Name+" "+name, func(t *testing.T) {
				t.Parallel()
				f := coretest.OpenWith(t, coretest.SmallFiles)
				left := leaveBranches(f, f.Client())
				meanwhile(f)
				end.End(f)
				checkBranches(f, f.Client(), left)
			})
		}
	}
}

func TestBackupHasTheBranches(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c, to := f.Client(), filepath.Join(t.TempDir(), "backup")
	left := leaveBranches(f, c)
	_, err := f.Broker.Backup(t.Context(), to)
	f.Succeeds(err)
	c.RollBackEach("x1", "open")
	f.Stop()
	f.Config.Data = to
	f.Start()
	checkBranches(f, f.Client(), left)
}

func TestFollowerTakesOverTheBranches(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	r := follow(f)
	left := leaveBranches(f, f.Client())
	r.compare()
	r.stop()
	r.start()
	r.compare()
	leader := r.promote(broker.Clock{})
	checkBranches(leader, leader.Client(), left)
}

// The log learns later that a decided branch's records have left the hidden queue. A crash comes first here.
func TestOutcomeRecordAloneEndsABranch(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("out")
	c.Send(c.Durable("in"), "a", "b")
	c.AcceptNext(c.WorkOf("out"), "in", 2).Rollback() // so that the log has a horizon
	f.FlushJournal()
	w := c.AcceptNext(c.WorkOf("out", "first"), "in", 1)
	f.Broker.StopWorkers()
	c.PrepareAs("x", w)
	c.CommitEach("x")
	c.PrepareAs("x", c.WorkOf("out", "second")) // the same ID again
	c.HoldEach("out", "m")
	c.CommitEach("m")
	f.Crash()
	c = f.Client()
	coretest.Want(t, "branches", c.BranchTable(), "m committed 1+0, x prepared 1+0")
	c.CommitEach("m", "x")
	coretest.Want(t, "messages", c.InOrder("in")+", "+c.InOrder("out"), "b, first m second")
	coretest.Want(t, "records", branchRecords(c), 1)
}

func TestIDOfAForgottenOutcomeBeginsANewBranch(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	c.HoldEach(c.Durable("q"), "m")
	f.Broker.StopWorkers() // the log does not learn that the outcome is forgotten
	c.CommitEach("m")
	vh := c.VHost()
	vh.LockQueues()
	vh.Branches.Sweep(f.Broker.Now() + 25*time.Hour.Milliseconds())
	vh.UnlockUnchecked() // no dispatch: the log must not learn of the sweep before the crash
	c.HoldEach("q", "m")
	f.Crash()
	c = f.Client()
	coretest.Want(t, "state", []any{c.BranchTable(), branchRecords(c), c.Ready("q")}, []any{"m prepared 1+0", 2, 1}) // with the last decision
}

func TestTornBatchLeavesNoPartOfAPrepareOrACommit(t *testing.T) {
	t.Parallel()
	for torn, expected := range map[string]string{"prepare": "; a; ", "commit": "x prepared 2+1; ; "} {
		t.Run(torn, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			c := f.Client()
			c.Durable("out")
			c.Send(c.Durable("in"), "a")
			w := c.AcceptNext(c.WorkOf("out", "first", "second message"), "in", 1)
			f.Broker.StopWorkers()
			c.PrepareAs("x", w)
			if torn == "commit" {
				c.CommitEach("x")
			}
			f.Crash(func(folder string) { tearLast(t, folder, "second message") })
			c = f.Client()
			coretest.Want(t, "state", c.BranchTable()+"; "+c.InOrder("in")+"; "+c.InOrder("out"), expected)
		})
	}
}

// tearLast zeroes the log from the last occurrence of a text on.
func tearLast(t *testing.T, folder, text string) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(folder, "log", "0*.seg"))
	data, err := os.ReadFile(files[len(files)-1])
	coretest.Want(t, "read", err, nil)
	clear(data[bytes.LastIndex(data, []byte(text)):])
	coretest.Want(t, "write", os.WriteFile(files[len(files)-1], data, 0o640), nil)
}

func TestNoRuleTouchesAcceptedEntries(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		arguments amqp.Table
		harm      func(*coretest.Client)
	}{
		"ttl":              {amqp.Table{"x-message-ttl": int32(1000)}, func(*coretest.Client) {}},
		"consumer timeout": {amqp.Table{"x-consumer-timeout": int32(1000)}, func(*coretest.Client) {}},
		"length":           {amqp.Table{"x-max-length": int32(1)}, func(c *coretest.Client) { c.Send("q", "n1", "n2") }},
		"priorities":       {amqp.Table{"x-max-priority": int32(5)}, func(*coretest.Client) {}},
		"last value": {amqp.Table{"x-last-value-key": "k"}, func(c *coretest.Client) {
			c.SendWith("q", "newer", amqp.Table{"k": "v"})
		}},
		"purge": {nil, func(c *coretest.Client) {
			c.Send("q", "n")
			_, err := c.Purge("q")
			c.F.Succeeds(err)
		}},
		"seek": {nil, func(c *coretest.Client) {
			c.Send("q", "n")
			c.MustSeek("q", time.Now())
		}},
		"move": {nil, func(c *coretest.Client) {
			c.Send("q", "n")
			c.WantMove("q", broker.Address{Queue: c.Durable("other")}, nil, broker.MoveResult{Moved: 1, Gone: 1})
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 20})
				c := f.Client()
				c.Queue(topology.QueueDeclaration{Name: "q", Durable: true, Arguments: test.arguments})
				c.SendNow("", "q", amqp.Properties{DeliveryMode: amqp.Persistent, Priority: 3, Headers: amqp.Table{"k": "v"}}, "accepted")
				c.MustFlush()
				record := f.Broker.Log().Last()
				c.PrepareAs("x", c.AcceptNext(c.WorkOf("q"), "q", 1))
				for _, end := range []func(){f.Restart, func() { f.Crash(coretest.LoseIndex) }, func() {}} {
					time.Sleep(time.Millisecond) // so that a seek passes the entry
					synctest.Wait()
					test.harm(c)
					time.Sleep(2 * time.Minute)
					coretest.Want(t, "entry", entryState(c, "q", record), "in flight")
					end()
					c = f.Client()
				}
				c.CommitEach("x")
				coretest.Want(t, "entry after the commit", entryState(c, "q", record), "gone")
			})
		})
	}
}

func entryState(c *coretest.Client, queueName string, record segment.LSN) string {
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
	f := coretest.Open(t)
	c := f.Client()
	c.PrepareAs("x", c.WorkOf(c.Durable("q"), "intact", "to be damaged"))
	f.Restart()
	flipBitIn(f, "to be damaged")
	c = f.Client()
	_, err := c.VHost().Decide(coretest.BranchID("x"), true, broker.Decider{})
	if refused, ok := errors.AsType[*refusal.Error](err); !ok || refused.Cause != refusal.Broken {
		t.Errorf("commit: %v", err)
	}
	coretest.Want(t, "state", fmt.Sprint(c.BranchTable(), "; ", c.Ready("q")), "x prepared 2+0; 0")
	flipBitIn(f, "uo be damaged")
	c.CommitEach("x")
	coretest.Want(t, "messages", c.InOrder("q"), "intact to be damaged")
}

func TestBranchThatHasLostARecordIsNotCommitted(t *testing.T) {
	t.Parallel()
	for text, name := range map[string]string{"owner": "x", "last of x": "x", "first of m": "m"} {
		for _, harm := range []func(string){func(string) {}, coretest.LoseIndex} {
			f := coretest.Open(t)
			c := f.Client()
			c.PrepareAs("x", c.WorkOf(c.Durable("q"), "first of x", "last of x"))
			f.Succeeds(c.StageHeldAs("m", "", "q", coretest.Persistent, "first of m"), c.StageHeldAs("m", "", "q", coretest.Persistent, "last of m"), c.Flush())
			f.Stop()
			flipBitIn(f, text)
			harm(f.Config.Data)
			b, err := broker.Open(f.Config) // not the fixture's, which verifies the log
			if err != nil {
				t.Fatal(err)
			}
			_, err = b.VHost("/").Decide(coretest.BranchID(name), true, broker.Decider{})
			coretest.WantError(t, err, refusal.Broken, fmt.Sprintf("transaction %s cannot be committed: damage to the log has taken some of its records; "+
				"roll it back, or restore a backup", coretest.BranchID(name)))
			_, err = b.VHost("/").Decide(coretest.BranchID(name), false, broker.Decider{})
			f.Succeeds(err, b.Close())
		}
	}
}

// Older versions refuse the queue's purpose, and quote it.
func TestOnlyAFolderThatHasHadBranchesNamesThem(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	c := f.Client()
	named := func() (found bool) {
		f.Succeeds(f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
			found = found || bytes.Contains(r.Payload(), []byte(schema.BranchPurpose))
		}))
		return found
	}
	f.Succeeds(c.WorkOf(c.Durable("q"), "one phase").Commit())
	_, err := c.VHost().Decide(coretest.BranchID("x"), false, broker.Decider{})
	coretest.WantError(t, err, refusal.NotFound, `no transaction xid 1:"x":"" in vhost '/'`)
	coretest.Want(t, "named before", named(), false)
	c.HoldEach("q", "m")
	coretest.Want(t, "named afterwards", named(), true)
}
