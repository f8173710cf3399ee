//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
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
		name             string
		ratio, low, high float64
		verdict          verdict
		settled          bool
	}{
		{"equal", 1, 0.99, 1.01, fine, true},
		{"a little slower", 1.01, 0.995, 1.025, fine, true},
		{"faster, but nobody knows by how much", 0.8, 0.7, 0.9, fine, false},
		{"slower for sure", 1.06, 1.05, 1.075, slower, true},
		{"slower for sure, but nobody knows by how much", 1.3, 1.1, 1.5, slower, false},
		{"twice as slow, more or less", 2, 1.9, 2.1, slower, true},
		{"looks slower, but may be chance", 1.025, 1.008, 1.042, open, false},
		{"a little too slow, and well known", 1.025, 1.018, 1.032, slower, true},
		{"too much noise", 1, 0.9, 1.1, open, false},
		{"not enough rounds", 1, 0, math.Inf(1), open, false},
	} {
		i := interval{c.ratio, c.low, c.high}
		if i.verdict() != c.verdict || i.settled() != c.settled {
			t.Errorf("%s: %v, settled %v; want %v, %v", c.name, i.verdict(), i.settled(), c.verdict, c.settled)
		}
	}
}

// machine is two builds that are never started: a round takes ten seconds, and gives what the ratio of its workload and
// the noise make of it.
type machine struct {
	random *rand.Rand
	ratios map[string]float64
	noise  map[string]float64
	order  []string
}

func (m *machine) round(ctx context.Context, w load.Workload, headFirst bool) (base, head []cost, err error) {
	m.order = append(m.order, fmt.Sprint(w.Name, headFirst))
	select {
	case <-time.After(10 * time.Second):
	case <-ctx.Done():
		return nil, nil, context.Cause(ctx)
	}
	phases := []string{""}
	if w.Mode == load.ModeBacklog {
		phases = []string{"publish", "drain"}
	}
	for _, phase := range phases {
		name := strings.TrimSpace(w.Name + " " + phase)
		disturbed := 1 + m.random.Float64() // for both
		base = append(base, cost{phase, disturbed})
		head = append(head, cost{phase, disturbed * math.Exp(noisy(m.random, m.ratios[name], m.noise[name]))})
	}
	return base, head, nil
}

func TestRoundsGoOnUntilTheNoiseIsOvercomeOrTheTimeIsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		workloads, err := find("W1,W3,W4,W5,W9")
		if err != nil {
			t.Fatal(err)
		}
		m := &machine{
			rand.New(rand.NewPCG(3, 4)),
			map[string]float64{"transient-16": 1, "confirm-1k": 1.08, "backlog-1k publish": 0.9, "backlog-1k drain": 1.2, "paced-1k": 1},
			map[string]float64{"transient-16": 0.005, "confirm-1k": 0.03, "backlog-1k publish": 0.01, "backlog-1k drain": 0.01, "paced-1k": 0.5},
			nil,
		}
		ctx, cancel := context.WithTimeout(t.Context(), 40*time.Minute)
		defer cancel()
		start := time.Now()
		rows, err := compare(ctx, workloads, m.round, func(load.Workload, []*row) {})
		if err != nil {
			t.Fatal(err)
		}
		if took := time.Since(start); took != 40*time.Minute {
			t.Errorf("ended after %v, not when the time was up", took)
		}
		var out strings.Builder
		if !report(&out, rows) {
			t.Error("nothing is called slower")
		}
		for _, line := range []string{
			"slower by more than 2 %: W3, W5\n", "fine, not slower by more than 2 %: W1, W4\n", "open, too much noise for the time: W9\n",
		} {
			if !strings.Contains(out.String(), line) {
				t.Errorf("no line %q in:\n%s", line, &out)
			}
		}
		rounds := map[string]int{}
		for _, r := range rows {
			rounds[r.id] = len(r.base)
		}
		if !(rounds["W1"] < rounds["W3"] && rounds["W3"] < rounds["W9"]) {
			t.Errorf("rounds are not as many as the noise asks for: %v", rounds)
		}
		if m.order[0] != "transient-16false" || m.order[4] != "transient-16true" {
			t.Errorf("the order does not alternate: %q", m.order[:5])
		}
	})
}

func TestEqualBuildsAreSeldomCalledSlower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, _ := load.Find("W1")
		m := &machine{rand.New(rand.NewPCG(5, 6)), map[string]float64{w.Name: 1}, map[string]float64{w.Name: 0.03}, nil}
		const trials = 200
		accused := 0
		for range trials {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			rows, err := compare(ctx, []load.Workload{w}, m.round, func(load.Workload, []*row) {})
			cancel()
			if err != nil {
				t.Fatal(err)
			}
			if rows[0].interval().verdict() == slower {
				accused++
			}
		}
		if accused > trials/100 {
			t.Errorf("%d of %d comparisons of equal builds call one slower", accused, trials)
		}
	})
}

func TestFaultOfABrokerEndsTheComparison(t *testing.T) {
	w, _ := load.Find("W1")
	fault := errors.New("3 lost")
	_, err := compare(t.Context(), []load.Workload{w}, func(context.Context, load.Workload, bool) (base, head []cost, err error) {
		return nil, nil, fault
	}, func(load.Workload, []*row) {})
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

func TestAppsAreSelectedTogetherOrSingly(t *testing.T) {
	for names, want := range map[string]int{"apps": 10, "rpc,a5": 2, "W1,apps,tx": 11} {
		if found, err := find(names); err != nil || len(found) != want {
			t.Errorf("%s: %d workloads, %v; want %d", names, len(found), err, want)
		}
	}
}
