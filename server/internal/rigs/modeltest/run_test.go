package modeltest

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// config says what a run plays.
type config struct {
	binary   string
	root     string // an empty folder
	seed     uint64
	steps    int
	timeout  time.Duration
	script   func(*run) // plays instead of the random operations
	modelled bool       // the script uses the model and its operations
	test     testing.TB // owns what a script starts

	clusterTest testing.TB // the test that owns the cluster; nil plays on a single node
	groupCount  int        // of the cluster, if it has several

	// Control tests break a rule with these.
	flags       []string
	eraseFlags  []string
	beforeStart func(dir string) error
}

// run is one seed: a model, a broker and its clients.
type run struct {
	config
	rand        *rand.Rand
	table       []operation // with this seed's weights
	log         []string    // the steps so far
	played      map[string]int
	unspecified map[string]int // skipped steps, by the model's reason
	watchdog    *time.Timer

	m         *model.Broker
	saved     *model.Broker // as of the last plan
	marks     []model.Seq   // the model's time at each step
	times     []time.Time   // the real time at each step
	pending   model.Effects // planned and not checked yet
	unchecked bool
	checked   map[string][]string // the facts that each view had at its last check
	messages  int                 // how many bodies have been made
	exported  *export
	moments   []moment                          // for seeks
	offsets   map[model.Seq]map[model.Seq]int64 // that clients have seen, by the stream's origin and the message

	erasures     []pastErasure
	erasedStates map[string]int
	backsUp      bool // to a continuous backup

	ledger      *conservation.Ledger
	copiedAt    int  // the step at which the ledger last read the logs
	killFollows bool // right after the current operation
	fates       map[conservation.Fate]int

	process
	cluster     *cluster                   // nil on a single node
	groups      *leadership                // nil unless the cluster has several
	replica     *replica                   // nil without a follower
	connections map[string]*connection     // by virtual host
	readers     map[model.Seq]*reader      // by the model's channel
	receivers   map[model.Seq]*receiver    // the same for AMQP 1.0
	peers       map[*amqp1test.Conn]string // the open connections of AMQP 1.0, and their virtual hosts
	devices     map[deviceName]*device
}

// The history is short, but always covers the last steps unless an operation says otherwise.
const (
	segmentBytes = 16 << 10
	historyBytes = 192 << 10
	historySteps = 60
)

const stepTimeout = 3 * time.Minute

// seriesGap is the pause that ends a series of removals.
const seriesGap = time.Minute

// failure and skipped are the panics that end a run and an operation.
type (
	failure struct{ error }
	skipped struct{}
)

func newRun(c config) *run {
	r := &run{
		config: c, rand: rand.New(rand.NewPCG(c.seed, 0)), played: map[string]int{}, unspecified: map[string]int{}, erasedStates: map[string]int{},
		m: model.New(), saved: model.New(), ledger: newLedger(), fates: map[conservation.Fate]int{},
		checked: map[string][]string{}, connections: map[string]*connection{}, readers: map[model.Seq]*reader{}, devices: map[deviceName]*device{},
		receivers: map[model.Seq]*receiver{}, peers: map[*amqp1test.Conn]string{}, offsets: map[model.Seq]map[model.Seq]int64{},
	}
	// Each seed favours some subjects. An even mix would rarely get deep into any.
	factors := map[string]int{}
	for _, op := range c.operations() {
		if factors[op.subject] == 0 {
			factors[op.subject] = pick(r, 1, 3, 3, 9)
		}
		op.weight *= factors[op.subject]
		r.table = append(r.table, op)
	}
	return r
}

// play plays the seed, and returns the first difference between broker and model.
func (r *run) play() (err error) {
	defer func() {
		cause := recover()
		disturbed := cause != nil && r.cluster != nil && r.disturbed()
		r.abandon()
		err = r.unfollow()
		switch cause := cause.(type) {
		case nil:
		case failure:
			if err = cause.error; disturbed {
				err = fmt.Errorf("%w: %w", errDisturbed, err)
			}
		default: // the other seeds go on
			err = fmt.Errorf("panic: %v\n%s", cause, debug.Stack())
		}
	}()
	// The AMQP client waits for answers without a timeout. Killing a broker that hangs ends the wait.
	r.watchdog = time.AfterFunc(stepTimeout, func() {
		if b := r.running.Load(); b != nil {
			b.Kill()
		}
	})
	defer r.watchdog.Stop()
	r.startFirst()
	if r.script != nil {
		r.script(r)
	} else {
		r.playOperations()
	}
	r.conserve()
	r.shutDown()
	return nil
}

func (r *run) playOperations() {
	for range 4 {
		r.attempt(declareQueue)
		r.attempt(bindQueue)
	}
	for compared := 0; len(r.log) < r.steps; {
		if op := r.choose(r.table); r.attempt(op.play) {
			r.played[op.name]++
		}
		if len(r.log) >= compared+historySteps/2 { // while the history has them all
			compared = len(r.log)
			r.compareOutcomes()
		}
	}
	r.checkAll()
	r.compareOutcomes()
	r.wantInNoFile(r.m.Secrets)
	if r.cluster != nil {
		r.playEssentials()
	}
	// The conservation check empties the queues. So half of the seeds verify their folders first, and the others check a broker whose
	// state no restart has repaired.
	if r.seed%2 == 0 {
		r.shutDown()
		if r.cluster != nil {
			r.cluster.Start(r.cluster.t)
		}
		r.start(r.dir)
	}
}

// shutDown stops the broker or the cluster, and checks the data folders.
func (r *run) shutDown() {
	if r.cluster != nil {
		r.shutDownCluster()
		return
	}
	r.stop()
	r.verify()
}

func (r *run) choose(table []operation) operation {
	total := 0
	for _, op := range table {
		total += op.weight
	}
	at := r.rand.IntN(total)
	return table[slices.IndexFunc(table, func(op operation) bool {
		at -= op.weight
		return at < 0
	})]
}

// attempt plays an operation and checks its effects. It returns false if the operation was skipped.
func (r *run) attempt(play func(*run)) bool {
	done := r.try(play)
	r.check()
	return done
}

func (r *run) try(play func(*run)) (done bool) {
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case skipped:
			r.m = r.saved.Clone()
		default:
			panic(cause)
		}
	}()
	play(r)
	return true
}

// skipUnless gives up the operation if it makes no sense now. The model goes back to the last plan.
func (r *run) skipUnless(possible bool) {
	if !possible {
		panic(skipped{})
	}
}

// plan ends the model's part of a step, and logs the step. The operation must then do the same to the broker. If the model cannot
// predict the result, plan skips the operation.
func (r *run) plan(format string, args ...any) {
	effects := r.m.Settle()
	if effects.Unspecified != "" {
		r.unspecified[effects.Unspecified]++
		panic(skipped{})
	}
	r.log = append(r.log, fmt.Sprintf("%d: ", len(r.log))+fmt.Sprintf(format, args...))
	if r.marks = append(r.marks, r.m.Now()); len(r.marks) > historySteps {
		r.m.Forget(r.marks[len(r.marks)-historySteps-1])
	}
	r.times = append(r.times, time.Now())
	if recent := slices.IndexFunc(r.times, func(t time.Time) bool { return time.Since(t) < seriesGap/2 }); recent > 0 {
		r.m.Aged = r.marks[recent-1]
	}
	r.saved, r.unchecked = r.m.Clone(), true
	r.watchdog.Reset(stepTimeout)
	r.pending.Deliveries = append(r.pending.Deliveries, effects.Deliveries...)
	r.pending.Touched = append(r.pending.Touched, effects.Touched...)
	r.pending.DropsLetters = r.pending.DropsLetters || effects.DropsLetters
	r.pending.Unsynced = r.pending.Unsynced || effects.Unsynced
}

func (r *run) failf(format string, args ...any) { panic(failure{fmt.Errorf(format, args...)}) }

func (r *run) must(err error) {
	if err != nil {
		r.failf("%w", err)
	}
}

// expect compares one of the broker's answers with the model's. Values are equal if they print alike.
func (r *run) expect(what string, got, want any) {
	if fmt.Sprint(got) != fmt.Sprint(want) {
		r.failf("%s: the broker has %v, the model %v", what, got, want)
	}
}

// eventually polls until difference returns "". The broker does some work after it has answered, and announces none of it.
func (r *run) eventually(difference func() string) { r.within(r.timeout, difference) }

func (r *run) within(timeout time.Duration, difference func() string) {
	deadline := time.Now().Add(timeout)
	for pause := 200 * time.Microsecond; ; pause = min(2*pause, 100*time.Millisecond) {
		late := time.Now().After(deadline) // one more poll follows, in case this process was not running
		text := difference()
		if text == "" {
			return
		}
		if late {
			r.failf("%s", text)
		}
		time.Sleep(pause) // pause: between two polls
	}
}

// pick returns one of the choices, and skips the operation if there is none.
func pick[T any](r *run, choices ...T) T {
	r.skipUnless(len(choices) > 0)
	return choices[r.rand.IntN(len(choices))]
}

// pickIf is pick among the choices that are wanted.
func pickIf[T any](r *run, choices []T, wanted func(T) bool) T {
	return pick(r, slices.DeleteFunc(slices.Clone(choices), func(choice T) bool { return !wanted(choice) })...)
}

func (r *run) oneIn(n int) bool { return r.rand.IntN(n) == 0 }

func keys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// host picks a virtual host, mostly the one with the most queues.
func (r *run) host() *model.Host {
	hosts := model.Sorted(r.m.Hosts)
	if h := pick(r, hosts...); r.oneIn(3) {
		return h
	}
	return slices.MaxFunc(hosts, func(a, b *model.Host) int { return len(a.Queues) - len(b.Queues) })
}

// queue picks a queue that is wanted.
func (r *run) queue(wanted func(*model.Queue) bool) (*model.Host, *model.Queue) {
	h := r.host()
	return h, pickIf(r, model.Sorted(h.Queues), wanted)
}
