package e2e_test

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

var (
	crashRounds = flag.Int("crash.rounds", testsize.Pick(6, 10, 200), "rounds of the crash test")
	crashSeed   = flag.Uint64("crash.seed", 0, "seed of the crash test; 0 takes the clock's")
)

// TestNoConfirmedMessageIsLostInCrashes kills the binary under load and damages
// data that a machine crash might have left unwritten. It then checks
// deliveries after the restart against the ledger. All rounds share one data
// folder.
func TestNoConfirmedMessageIsLostInCrashes(t *testing.T) {
	brokertest.NeedsProcess(t)
	playCrashes(t, t.TempDir(), nil, *crashRounds)
}

// TestNoConfirmedMessageIsLostInCrashesOfFileSystems does the same on real file systems, which lose power in most rounds.
func TestNoConfirmedMessageIsLostInCrashesOfFileSystems(t *testing.T) {
	brokertest.NeedsProcess(t)
	smalldisk.Each(t, func(t *testing.T, disk *smalldisk.Disk) {
		playCrashes(t, filepath.Join(disk.Folder, "data"), disk, max(*crashRounds/5, 2))
	})
}

// playCrashes plays rounds on a data folder. disk may be nil.
func playCrashes(t *testing.T, dir string, disk *smalldisk.Disk, rounds int) {
	brokertest.Binary(t) // build now, so that restart times exclude it
	seed := *crashSeed
	if seed == 0 {
		seed = uint64(time.Now().UnixNano())
	}
	run := &crashRun{
		t: t, dir: dir, disk: disk, ledger: newLedger(), random: rand.New(rand.NewPCG(seed, 0)), injected: map[string]int{},
	}
	defer func() { run.keep(); run.report(seed) }()
	for range rounds {
		run.round()
		if t.Failed() {
			return
		}
	}
	run.finalRound()
}

// crashRun is the crash test's state over all rounds.
type crashRun struct {
	t        *testing.T
	dir      string
	disk     *smalldisk.Disk // that dir is on, or nil
	ledger   *ledger
	random   *rand.Rand
	rounds   int
	injected map[string]int // faults by name
	slowest  time.Duration  // slowest restart
	history  []string       // actions of each round, for failure reports

	checkpointing bool // the round's broker writes checkpoints while it runs
	damaged       bool // the log may still contain injected damage
}

// round restarts the broker, optionally drains it, applies load, and ends it in
// a way that the ledger's rules cover.
func (r *crashRun) round() {
	r.t.Helper()
	r.rounds++
	flags := r.chooseFlags()
	r.note(flags...)
	b := r.start(flags...)
	if r.rounds == 1 {
		check(r.t, declareCrashQueues(b.URL))
	} else if r.random.IntN(10) < 6 {
		r.drain(b)
	}
	load := startLoad(b.URL, r.ledger, 1+r.random.IntN(3000), r.random)
	limit := time.NewTimer(time.Duration(100+r.random.IntN(900)) * time.Millisecond)
	defer limit.Stop()
	select {
	case <-load.enough:
	case <-limit.C:
	}
	r.end(b, load)
	r.check(b)
	if !r.damaged {
		b.VerifyLog(r.t)
	}
}

func (r *crashRun) chooseFlags() []string {
	pick := func(values ...string) string { return values[r.random.IntN(len(values))] }
	interval := pick("20ms", "200ms", "2s", brokertest.Never)
	r.checkpointing = interval != brokertest.Never
	level := "disk"
	if r.disk == nil { // os promises nothing for a power cut
		level = pick("disk", "disk", "os")
	}
	return []string{
		"--sync", level, "--direct-writes", pick("auto", "always", "always"), "--segment-size", pick("64KiB", "256KiB", "1MiB", "4MiB"),
		"--checkpoint-every", interval, "--retain-bytes", pick("0", "0", "4MiB"), "--log-level", "info",
	}
}

func (r *crashRun) start(flags ...string) *brokertest.Broker {
	r.t.Helper()
	r.ledger.begin()
	begin := time.Now()
	b, err := brokertest.Launch(brokertest.Binary(r.t), r.dir, flags...)
	if err != nil {
		r.t.Fatalf("round %d: %v", r.rounds, err)
	}
	r.t.Cleanup(b.Kill) // no-op unless the round was aborted
	r.slowest = max(r.slowest, time.Since(begin))
	return b
}

func (r *crashRun) drain(b *brokertest.Broker) {
	r.t.Helper()
	r.note("drain")
	if err := drain(b.URL, r.ledger); err != nil {
		r.t.Errorf("round %d: %v", r.rounds, err)
	}
}

// end stops or kills the broker, then injects damage that a crash could cause.
func (r *crashRun) end(b *brokertest.Broker, load *crashLoad) {
	r.t.Helper()
	deleteIndex := r.random.IntN(4) == 0
	switch ending := r.random.IntN(10); {
	case ending >= 3 && r.disk != nil:
		r.inject("power cut")
		load.dying.Store(true)
		b.Kill()
		load.clients.Wait()
		r.disk.CutPower()
	case ending == 0:
		r.inject("clean stop")
		load.stop()
		if code := b.Stop(); code != 0 {
			r.t.Errorf("round %d: clean stop: exit code %d", r.rounds, code)
		}
		r.ledger.stoppedCleanly()
	case ending == 1:
		r.inject("stop under load")
		load.dying.Store(true)
		if code := b.Stop(); code != 0 {
			r.t.Errorf("round %d: stop under load: exit code %d", r.rounds, code)
		}
		load.clients.Wait()
	default:
		r.inject("kill")
		load.dying.Store(true)
		b.Kill()
		load.clients.Wait()
		if damage := r.random.IntN(6); damage < len(tailDamages) {
			// Data covered by a checkpoint was synced, so a crash cannot damage it.
			// The broker rejects such damage unless the index is deleted too.
			deleteIndex = deleteIndex || r.checkpointing
			r.inject("log tail " + tailDamages[damage].name)
			r.damaged = true
			check(r.t, damageTail(r.dir, r.ledger.lastConfirmed(), tailDamages[damage], r.random))
			r.ledger.flagsLost()
		}
	}
	if deleteIndex {
		r.inject("index deleted")
		check(r.t, os.RemoveAll(filepath.Join(r.dir, "index")))
	}
}

func (r *crashRun) inject(fault string) {
	r.injected[fault]++
	r.note(fault)
}

func (r *crashRun) note(words ...string) {
	r.history = append(r.history, fmt.Sprint("round ", r.rounds, ": ", strings.Join(words, " ")))
}

// finalRound drains the queues, and drains them again after a clean stop.
func (r *crashRun) finalRound() {
	r.t.Helper()
	for range 2 {
		b := r.start()
		r.drain(b)
		if code := b.Stop(); code != 0 {
			r.t.Errorf("clean stop: exit code %d", code)
		}
		r.ledger.stoppedCleanly()
		r.check(b)
	}
}

// check fails the test on the first round that broke a rule.
func (r *crashRun) check(b *brokertest.Broker) {
	r.t.Helper()
	if _, faults := r.ledger.result(); len(faults) > 0 {
		for _, fault := range faults[:min(len(faults), 20)] {
			r.t.Error(fault)
		}
		r.t.Errorf("%d broken rules after\n%s", len(faults), strings.Join(r.history[max(0, len(r.history)-12):], "\n"))
	}
	if fault := brokertest.ProcessFault(b.Stderr.String()); fault != "" {
		r.t.Errorf("round %d: broker: %s", r.rounds, fault)
	}
	if r.t.Failed() {
		r.t.Logf("stderr of the last broker:\n%s", &b.Stderr)
	}
}

// keep copies the data folder of a failed test to the path given in the
// environment.
func (r *crashRun) keep() {
	if kept := os.Getenv("MILLRACE_TEST_KEEP"); kept != "" && r.t.Failed() {
		_ = os.Remove(filepath.Join(r.dir, "control.sock")) // sockets cannot be copied
		r.t.Logf("data folder kept as %s: %v", kept, os.CopyFS(kept, os.DirFS(r.dir)))
		r.t.Log(strings.Join(r.history[max(0, len(r.history)-24):], "\n"))
	}
}

func (r *crashRun) report(seed uint64) {
	sums, _ := r.ledger.result()
	text := fmt.Sprintf("crash test: seed %d, %d rounds, slowest restart %v\nfaults injected:", seed, r.rounds, r.slowest.Round(time.Millisecond))
	for _, name := range []string{
		"kill", "power cut", "stop under load", "clean stop", "index deleted", "log tail cut", "log tail zeroed", "log tail flipped",
	} {
		text += fmt.Sprintf(" %s %d;", name, r.injected[name])
	}
	text += fmt.Sprintf("\nmessages: published %d, confirmed %d, delivered %d, duplicates %d (%d of them after an unsafe ack)\nLOST: %d",
		sums.published, sums.confirmed, sums.delivered, sums.duplicates, sums.resurrected, sums.lost)
	r.t.Log(text)
	faults := 0
	for name, n := range r.injected {
		if name != "clean stop" {
			faults += n
		}
	}
	r.t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, %d lost", r.rounds, faults, sums.confirmed, sums.lost)
}
