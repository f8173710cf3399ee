package modeltest

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
)

const defaultSteps = 150

var (
	firstSeed = flag.Uint64("model.first", 1, "first seed")
	seedCount = flag.Uint64("model.seeds", 0, "number of seeds; 0 chooses by the size of the test run")
	stepCount = flag.Int("model.steps", defaultSteps, "steps for each seed")
	prebuilt  = flag.String("model.binary", "", "absolute path of the millrace binary to test; if empty, it is built")
	timeout   = flag.Duration("model.timeout", brokertest.Timeout, "how long the broker may take to reach the model's state")
	keep      = flag.String("model.keep", "", "existing folder that receives the data folders of failed seeds")
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }

func binary(t *testing.T) string {
	t.Helper()
	brokertest.NeedsProcess(t)
	if *prebuilt != "" {
		return *prebuilt
	}
	return brokertest.Binary(t)
}

func TestModel(t *testing.T) { playSeeds(t, testsize.Pick[uint64](2, 12, 1000), config{}) }

func TestModelOnACluster(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 2, 200), config{clusterTest: t})
}

func TestModelOnSeveralGroups(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 1, 100), config{clusterTest: t, groupCount: 3})
}

// playSeeds plays seeds in parallel. The flags override their number.
func playSeeds(t *testing.T, seeds uint64, c config) {
	t.Parallel()
	c.binary, c.steps, c.timeout, seeds = binary(t), *stepCount, *timeout, cmp.Or(*seedCount, seeds)
	var mu sync.Mutex
	played, unspecified, erased, fates := map[string]int{}, map[string]int{}, map[string]int{}, map[conservation.Fate]int{}
	t.Cleanup(func() {
		for _, fate := range keys(fates) {
			t.Logf("%7d messages: %s", fates[fate], fate)
		}
		for _, state := range keys(erased) {
			t.Logf("%7d erasures: %s", erased[state], state)
		}
		if c.script != nil {
			return
		}
		for _, op := range c.operations() {
			t.Logf("%7d %s: %s", played[op.name], op.subject, op.name)
			if played[op.name] == 0 && seeds*uint64(*stepCount) >= 50*defaultSteps && !t.Failed() {
				t.Errorf("no seed has played %q", op.name)
			}
		}
		for _, reason := range keys(unspecified) {
			t.Logf("%7d skipped: %s", unspecified[reason], reason)
		}
	})
	test := t.Name()
	for seed := *firstSeed; seed < *firstSeed+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r, err := playSeed(t, c, seed)
			if err != nil {
				t.Errorf("%s\nThe broker's last output:\n%s\nSeed %d, step %s\n%v\n\nRepeat it with\n"+
					"make test PKG=./server/internal/rigs/modeltest RUN='%s$' ARGS='-model.first %d -model.seeds 1 -model.steps %d'",
					strings.Join(r.log, "\n"), r.output(), seed, r.log[len(r.log)-1], err, test, seed, *stepCount)
				keepFolder(t, r)
			}
			mu.Lock()
			defer mu.Unlock()
			for name, n := range r.played {
				played[name] += n
			}
			for state, n := range r.erasedStates {
				erased[state] += n
			}
			for fate, n := range r.fates {
				fates[fate] += n
			}
			for reason, n := range r.unspecified {
				unspecified[reason] += n
			}
		})
	}
}

// playSeed plays one seed. A busy machine can cause an election that the model knows nothing of, and the seed then begins again.
// That must stay rare, or a fault that causes elections would go unnoticed.
func playSeed(t *testing.T, c config, seed uint64) (*run, error) {
	if c.seed, c.test = seed, t; c.clusterTest != nil {
		c.clusterTest = t
	}
	for range 3 {
		c.root = t.TempDir()
		r := newRun(c)
		err := r.play()
		if !errors.Is(err, errDisturbed) {
			return r, err
		}
		t.Logf("%s\nstep %s\n%v", r.output(), r.log[len(r.log)-1], err)
	}
	t.Fatal("the seed was not checked: three attempts failed, each after an unplanned election")
	return nil, nil
}

func keepFolder(t *testing.T, r *run) {
	t.Helper()
	if *keep == "" {
		return
	}
	if err := errors.Join(os.MkdirAll(*keep, 0o750), os.Rename(r.root, filepath.Join(*keep, fmt.Sprint(r.seed)))); err != nil {
		t.Error(err)
	}
}
