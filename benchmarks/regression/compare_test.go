//go:build linux

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// noisy is a round of two builds that differ by ratio, on a machine whose noise is now and then ten times as much.
func noisy(random *rand.Rand, ratio, noise float64) float64 {
	if random.IntN(10) == 0 {
		noise *= 10
	}
	return math.Log(ratio) + random.NormFloat64()*noise
}

func TestIntervalHoldsTheTrueRatio(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	const trials = 500
	for _, rounds := range []int{6, 12, 30} {
		missed := 0
		for range trials {
			var logs []float64
			for range rounds {
				logs = append(logs, noisy(random, 1.1, 0.05))
			}
			if i := medianOf(logs); i.low > 1.1 || i.high < 1.1 {
				missed++
			}
		}
		if share := float64(missed) / trials; share > 0.07 {
			t.Errorf("%d rounds: %.1f %% of the intervals miss the true ratio, not 5 %%", rounds, share*100)
		}
	}
}

// The critical values of any table of Wilcoxon's test, two-sided, 5 %.
func TestRanksOutsideOfTheIntervalAreThoseOfTheTables(t *testing.T) {
	for rounds, want := range map[int]int{1: -1, 5: -1, 6: 0, 7: 2, 8: 3, 10: 8, 20: 52, 30: 137, 31: 147, 50: 434} {
		if got := outsideRanks(rounds); got != want {
			t.Errorf("%d rounds: %d, want %d", rounds, got, want)
		}
	}
}

func TestVerdictSaysWhatIsKnown(t *testing.T) {
	for _, c := range []struct {
		name                    string
		ratio, low, high, limit float64
		verdict                 verdict
	}{
		{"equal", 1, 0.99, 1.01, 1.02, fine},
		{"a little slower", 1.01, 0.995, 1.025, 1.02, fine},
		{"faster, but nobody knows by how much", 0.8, 0.7, 0.9, 1.02, fine},
		{"slower for sure, but nobody knows by how much", 1.3, 1.1, 1.5, 1.02, slower},
		{"looks slower, but may be chance", 1.025, 1.008, 1.042, 1.02, open},
		{"a little too slow, and well known", 1.025, 1.018, 1.032, 1.02, slower},
		{"too much noise", 1, 0.9, 1.1, 1.02, open},
		{"not enough rounds", 1, 0, math.Inf(1), 1.02, open},
		{"within a wider limit", 1.06, 1.03, 1.09, 1.1, fine},
		{"a wider limit needs as much precision", 1.08, 1.02, 1.14, 1.1, open},
	} {
		if got := (interval{c.ratio, c.low, c.high}).verdict(c.limit); got != c.verdict {
			t.Errorf("%s: %v, want %v", c.name, got, c.verdict)
		}
	}
}

// machine is two builds that are never started. A round takes ten seconds. Its ratios are 1 and its noise is low, except in the rows
// that the maps name.
type machine struct {
	random        *rand.Rand
	ratios, noise map[string]float64
	order         []string
}

func newMachine(ratios, noise map[string]float64) *machine {
	return &machine{random: rand.New(rand.NewPCG(3, 4)), ratios: ratios, noise: noise}
}

func (m *machine) round(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error) {
	m.order = append(m.order, fmt.Sprint(w.ID, " ", headFirst))
	if err := lab.Sleep(ctx, 10*time.Second); err != nil {
		return nil, nil, err
	}
	phases := []string{""}
	if w.Mode == load.ModeBacklog {
		phases = []string{" publish", " drain"}
	}
	disturbed := 1 + m.random.Float64() // for both builds
	for _, phase := range phases {
		ratio := math.Exp(noisy(m.random, cmp.Or(m.ratios[w.Name+phase], 1), cmp.Or(m.noise[w.Name+phase], 0.0005)))
		base, head = append(base, cost{perMessage: disturbed}), append(head, cost{perMessage: disturbed * ratio})
	}
	return base, head, nil
}

// measure runs the command with the machine's builds, in fake time.
func (m *machine) measure(t *testing.T, args string) (code int, report string, took time.Duration) {
	t.Helper()
	var out strings.Builder
	o, ok := parse(strings.Fields("-base /bin/true -head /bin/true "+args), &out)
	if !ok {
		t.Fatal(&out)
	}
	synctest.Test(t, func(t *testing.T) {
		var err error
		began := time.Now()
		if code, err = o.measure(t.Context(), m.round, &out, io.Discard); err != nil {
			t.Error(err)
		}
		took = time.Since(began)
	})
	return code, out.String(), took
}

func TestOnlyADecidedComparisonSucceeds(t *testing.T) {
	type byRow = map[string]float64
	for _, c := range []struct {
		name, args    string
		ratios, noise byRow
		code          int
		line          string
	}{
		{"equal builds", "", nil, nil, 0, "fine: transient-16, confirm-1k, backlog-1k publish, backlog-1k drain, stream-replay publish, stream-replay drain, tasks"},
		{"a build that is twice as slow", "", byRow{"confirm-1k": 2}, nil, lab.ExitMissed, "SLOWER than the limit: confirm-1k"},
		{"the same with time for five rounds", "-only W3 -time 55s", byRow{"confirm-1k": 2}, nil, lab.ExitFailed, "noise: confirm-1k"},
		{"the same with -rounds 2", "-only W3 -rounds 2", byRow{"confirm-1k": 2}, nil, lab.ExitMissed, "limit: confirm-1k"},
		{"a slower replay", "", byRow{"stream-replay drain": 1.05}, nil, lab.ExitMissed, "limit: stream-replay drain"},
		{"no time for the last workload", "-only W1,W3 -time 65s", nil, nil, lab.ExitFailed, "noise: confirm-1k"},
		{"no time for a round", "-only W3 -time 1s", nil, nil, lab.ExitFailed, "noise: confirm-1k"},
		{"too much noise", "", nil, byRow{"tasks": 1}, lab.ExitFailed, "noise: tasks"},
		{"slower beside noise", "", byRow{"tasks": 1.1}, byRow{"transient-16": 1}, lab.ExitMissed, "limit: tasks"},
		{"within a wider tolerance", "-only A3 -tolerance 0.1", byRow{"connect": 1.07}, nil, 0, "fine: connect"},
		{"beyond it", "-only A3 -tolerance 0.1", byRow{"connect": 1.13}, nil, lab.ExitMissed, "limit: connect"},
		{"dearer publishing", "-only W4", byRow{"backlog-1k publish": 1.15}, nil, lab.ExitMissed, "limit: backlog-1k publish"},
		{"the same with its drain", "-only W4 -together 0.1", byRow{"backlog-1k publish": 1.15}, nil, 0, "fine: backlog-1k drain, backlog-1k together"},
		{"too dear even so", "-only W4 -together 0.1", byRow{"backlog-1k publish": 1.25}, nil, lab.ExitMissed, "limit: backlog-1k together"},
		{"a drain has no such excuse", "-only W4 -together 0.1", byRow{"backlog-1k drain": 1.05}, nil, lab.ExitMissed, "limit: backlog-1k drain"},
	} {
		if code, report, _ := newMachine(c.ratios, c.noise).measure(t, c.args); code != c.code || !strings.Contains(report, c.line+"\n") {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s", c.name, code, c.code, c.line, report)
		}
	}
}

func TestEachWorkloadGetsSixRoundsBeforeTheOpenOnesShareTheRest(t *testing.T) {
	m := newMachine(nil, map[string]float64{"transient-16": 1, "tasks": 1})
	_, _, took := m.measure(t, "")
	var want []string
	for _, id := range []string{"W1", "W3", "W4/W5", "S3", "A1"} {
		want = append(want, slices.Repeat([]string{id + " false", id + " true"}, 3)...)
	}
	want = append(want, "W1 false", "A1 false", "W1 true", "A1 true")
	if len(m.order) < len(want) || !slices.Equal(m.order[:len(want)], want) || took != 10*time.Minute {
		t.Errorf("%v for the rounds %q\nwant 10m, beginning with %q", took, m.order, want)
	}
}

// The comparison stops at the first verdict, which gives chance many tries.
func TestChanceSeldomDecides(t *testing.T) {
	const trials = 200
	for ratio, wrong := range map[float64]int{1: lab.ExitMissed, 1.05: 0} {
		m, misjudged := newMachine(map[string]float64{"transient-16": ratio}, map[string]float64{"transient-16": 0.03}), 0
		for range trials {
			if code, _, _ := m.measure(t, "-only W1"); code == wrong {
				misjudged++
			}
		}
		if misjudged > trials/100 {
			t.Errorf("ratio %v: %d of %d verdicts are wrong", ratio, misjudged, trials)
		}
	}
}

func TestFaultOfABrokerEndsTheComparison(t *testing.T) {
	w, _ := load.Find("W1")
	fault := errors.New("3 lost")
	_, err := compare(t.Context(), []load.Workload{w}, rules{rounds: leastRounds}, func(context.Context, load.Workload, bool) (base, head []cost, err error) {
		return nil, nil, fault
	}, func([]*row) {})
	if !errors.Is(err, fault) || !strings.Contains(err.Error(), w.Name) {
		t.Errorf("%v does not name workload and fault", err)
	}
}

func TestWrongArgumentsAreNamed(t *testing.T) {
	for _, args := range [][]string{
		{"-base", "/bin/true", "-head", "/bin/true", "-only", "W77"},
		{"-base", "/no/such", "-head", "/bin/true"},
		{"-base", "amqp://localhost", "-head", "/bin/true"},
		{"-base", "/bin/true", "-head", "/bin/true", "-time", "-1s"},
		{"-base", "/bin/true", "-head", "/bin/true", "-touch"},
		{"-base", "/bin/true", "-head", "/bin/true", "-in-turns", "-rounds", "0"},
	} {
		var errOut strings.Builder
		if code := run(t.Context(), args, io.Discard, &errOut); code != lab.ExitFailed || errOut.Len() == 0 {
			t.Errorf("%q: exit code %d, %q", args, code, &errOut)
		}
	}
}

func TestWorkloadsAreSelectedTogetherOrSingly(t *testing.T) {
	for names, want := range map[string]int{"apps": 10, "rpc,a5": 2, "W1,apps,tx": 11, "all": 23} {
		if found, err := find(names); err != nil || len(found) != want {
			t.Errorf("%s: %d workloads, %v; want %d", names, len(found), err, want)
		}
	}
}
