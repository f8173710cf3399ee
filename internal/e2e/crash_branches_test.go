package e2e_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

var (
	branchKills   = flag.Int("branch.kills", 0, "kills of a single node around the writes of transactions; 0 chooses by the size of the test run")
	branchChanges = flag.Int("branch.changes", 0, "changes of leader around those writes; 0 chooses by the size of the test run")
)

// branchFlags makes the broker write checkpoints and compact while branches are open.
func branchFlags() []string {
	pick := func(values ...string) string { return values[rand.IntN(len(values))] }
	return []string{
		"--segment-size", "64KiB", "--retain-bytes", "0", "--checkpoint-every", pick("5ms", "20ms", brokertest.Never),
		"--direct-writes", pick("auto", "always"), "--disk-free-limit", "0",
	}
}

// TestBranchesAreWholeAfterKills kills a broker before, during and right after each kind of write of XA branches and transactional
// messages. No branch may be half done, lost or decided twice: see branchLedger.check.
func TestBranchesAreWholeAfterKills(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	playBranches(t, cmp.Or(*branchKills, testsize.Pick(len(branchWrites), 50, 1000)), func(t *testing.T) branchTarget {
		n := &killedNode{t: t}
		n.start(t.TempDir())
		brokertest.UseHeader(t, n.Dir, "x-transaction-id")
		t.Cleanup(func() { n.Finish(t) })
		return n
	})
}

// TestBranchesAreWholeAfterChangesOfLeader does the same on a cluster, whose leader is killed or hands over.
func TestBranchesAreWholeAfterChangesOfLeader(t *testing.T) {
	brokertest.NeedsProcess(t)
	t.Parallel()
	playBranches(t, cmp.Or(*branchChanges, testsize.Pick(2, 5, 200)), func(t *testing.T) branchTarget {
		c := &changingCluster{Cluster: brokertest.NewCluster(t), t: t}
		for _, n := range c.Nodes {
			n.Flags = branchFlags()
		}
		c.Start(t)
		check(t, c.Leader(t).Request("PUT", "/api/vhosts/%2F", map[string]bool{"ignore_transaction_id": false}, nil))
		return c
	})
}

// branchTarget is a broker or a cluster.
type branchTarget interface {
	// address waits until clients are served.
	address() string
	// strike begins the fault, and returns at once. Any goroutine may call it.
	strike()
	// heal completes the fault, and starts what it has ended.
	heal()
}

type killedNode struct {
	*brokertest.Broker
	t *testing.T
}

func (n *killedNode) start(dir string) {
	b, err := brokertest.Launch(brokertest.Binary(n.t), dir, branchFlags()...)
	check(n.t, err)
	n.Broker = b
}

func (n *killedNode) address() string { return n.Address(n.t) }
func (n *killedNode) strike()         { _ = n.Cmd.Process.Kill() }

func (n *killedNode) heal() {
	n.Kill()
	if brokertest.ProcessFault(n.Stderr.String()) != "" {
		n.t.Fatalf("the broker has failed:\n%s", &n.Stderr)
	}
	if rand.IntN(8) == 0 { // recover from the log alone
		check(n.t, os.RemoveAll(filepath.Join(n.Dir, "index")))
	}
	n.start(n.Dir)
}

type changingCluster struct {
	*brokertest.Cluster
	t        *testing.T
	leader   *brokertest.Node
	changes  int
	transfer sync.WaitGroup
}

func (c *changingCluster) address() string {
	c.leader = c.AwaitReady(c.t)
	return c.leader.AMQP
}

func (c *changingCluster) handsOver() bool { return c.changes%3 == 0 }

func (c *changingCluster) strike() {
	if c.changes++; !c.handsOver() {
		_ = c.leader.Cmd.Process.Kill()
		return
	}
	c.transfer.Go(func() { _ = c.leader.Request("POST", "/api/cluster/transfer", map[string]string{}, nil) })
}

func (c *changingCluster) heal() {
	c.transfer.Wait()
	if !c.handsOver() {
		c.leader.Kill()
		c.Leader(c.t) // one of the others
		c.leader.Start(c.t)
	} else if c.AwaitReady(c.t) == c.leader { // a busy machine has made the transfer time out
		c.Transfer(c.t, nil)
	}
}

// playBranches shares the rounds among a few targets, because much of a round is waiting.
func playBranches(t *testing.T, rounds int, start func(*testing.T) branchTarget) {
	brokertest.Binary(t)
	ledgers := make([]*branchLedger, min(1+rounds/25, 6))
	var lanes sync.WaitGroup
	for lane := range ledgers {
		l := newBranchLedger()
		ledgers[lane] = l
		lanes.Go(func() {
			t.Run(fmt.Sprint(lane), func(t *testing.T) {
				target, first := start(t), rand.IntN(len(branchWrites))
				declareBranchQueues(t, target)
				for round := lane; round < rounds; round += len(ledgers) {
					aim := first + l.rounds
					playBranchRound(t, target, l, branchWrites[aim%len(branchWrites)], cutMoments[aim/len(branchWrites)%len(cutMoments)])
				}
				finishBranches(t, target, l)
			})
		})
	}
	lanes.Wait()
	var sum branchLedger
	for _, l := range ledgers {
		sum.rounds, sum.transactions, sum.faults = sum.rounds+l.rounds, sum.transactions+l.transactions, sum.faults+l.faults
		sum.applied, sum.notApplied = sum.applied+l.applied, sum.notApplied+l.notApplied
	}
	t.Logf("of the writes that got no answer, %d had taken effect and %d had not", sum.applied, sum.notApplied)
	t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, %d lost", sum.rounds, sum.rounds, sum.transactions, sum.faults)
}

// playBranchRound lets two coordinators and a producer work until one of them reaches the cut, and then checks the ledger.
func playBranchRound(t *testing.T, target branchTarget, l *branchLedger, write branchWrite, moment cutMoment) {
	l.rounds++
	cut := &branchCut{write: write, moment: moment, strike: target.strike}
	cut.skip.Store(rand.Int32N(4))
	address := target.address()
	var clients sync.WaitGroup
	for _, work := range []func(string, *branchLedger, *branchCut) error{coordinate, coordinate, produceHeld} {
		clients.Go(func() {
			if err := work(address, l, cut); isWrongAnswer(err) {
				t.Errorf("round %d: %v", l.rounds, err)
			}
		})
	}
	clients.Wait()
	cut.fire() // in case an unplanned election has ended the clients
	target.heal()
	checkBranches(t, target, l)
	if t.Failed() {
		t.Fatalf("round %d has cut %s %s", l.rounds, moment, write)
	}
}

// checkBranches compares the broker with the ledger.
func checkBranches(t *testing.T, target branchTarget, l *branchLedger) {
	despiteElections(t, target, func(address string) error { return l.check(t, address) })
}

// finishBranches decides the branches that are still open, some of them since the first round.
func finishBranches(t *testing.T, target branchTarget, l *branchLedger) {
	despiteElections(t, target, func(address string) error {
		if err := l.check(t, address); err != nil {
			return err
		}
		if err := decideAll(address, l); err != nil {
			return err
		}
		return l.check(t, address)
	})
	if len(l.live) > 0 {
		t.Errorf("%d transactions have not ended, such as %+v", len(l.live), l.live[0])
	}
}

// despiteElections repeats work whose connection has ended, as it does in an election that a busy machine causes.
func despiteElections(t *testing.T, target branchTarget, work func(address string) error) {
	t.Helper()
	for attempt := 1; ; attempt++ {
		err := work(target.address())
		if err == nil {
			return
		}
		if _, single := target.(*killedNode); single || isWrongAnswer(err) || attempt == 5 {
			t.Fatal(err)
		}
	}
}

// branchWrite is a request that makes the broker write.
type branchWrite string

const (
	xaPrepare    branchWrite = "the prepare of an XA branch"
	xaCommit     branchWrite = "the commit of an XA branch"
	xaRollback   branchWrite = "the rollback of an XA branch"
	xaOnePhase   branchWrite = "a one-phase commit"
	heldPublish  branchWrite = "the publish of a transactional message"
	heldCommit   branchWrite = "the commit of a transactional message"
	heldRollback branchWrite = "the rollback of a transactional message"
)

var branchWrites = []branchWrite{xaPrepare, heldPublish, xaCommit, heldCommit, xaRollback, heldRollback, xaOnePhase}

// cutMoment is when a fault comes, relative to a write.
type cutMoment string

const (
	cutBefore cutMoment = "before"
	cutDuring cutMoment = "during"
	cutAfter  cutMoment = "right after"
)

var cutMoments = []cutMoment{cutDuring, cutAfter, cutBefore, cutDuring, cutDuring}

// branchCut is the fault of one round. It hits the other clients at a random point.
type branchCut struct {
	write  branchWrite
	moment cutMoment
	strike func() // nil if there is no fault

	skip    atomic.Int32 // writes of that kind before the one that it aims at
	latency atomic.Int64 // of the last write
	fired   atomic.Bool
}

// around sends a request and waits for its answer. If it is the request that the cut aims at, the fault comes too.
func (c *branchCut) around(write branchWrite, send, wait func() error) error {
	aimed := c.strike != nil && write == c.write && c.skip.Add(-1) == -1
	if aimed && c.moment == cutBefore {
		c.fire()
	}
	sent := time.Now()
	err := send()
	if aimed && c.moment == cutDuring {
		// A timer is too coarse for a write that takes a fraction of a millisecond.
		for delay := rand.N(time.Duration(c.latency.Load()) + 100*time.Microsecond); time.Since(sent) < delay; {
		}
		c.fire()
	}
	if err == nil {
		err = wait()
	}
	c.latency.Store(int64(min(time.Since(sent), 20*time.Millisecond)))
	if aimed {
		c.fire()
	}
	return err
}

func (c *branchCut) fire() {
	if !c.fired.Swap(true) {
		c.strike()
	}
}
