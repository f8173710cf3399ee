package e2e_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

var (
	compatRun = flag.String("compat.run", "", "only those that match, as go test -run knows it")
	compatWhy = flag.Bool("compat.why", false, "also print how each listed difference fails")
)

// scenarioPackages hold the scenarios that can run against MILLRACE_TEST_URL:
// the stock client tests and the frame-level tests.
var scenarioPackages = []string{".", "../../server/internal/frontend/amqp091"}

// A scenario that passes on Millrace and fails on RabbitMQ must be listed in differences.
func TestScenariosOnRabbitMQ(t *testing.T) {
	lane.Nightly(t, "needs RabbitMQ")
	home := proc.RabbitMQHome()
	if home == "" {
		t.Skip("rabbitmq-server is not installed; see internal/e2e/doc.go")
	}
	r := brokertest.StartRabbitMQ(t, home)
	args := append([]string{"test", "-json", "-count", "1", "-timeout", "15m", "-run", *compatRun}, scenarioPackages...)
	cmd := exec.Command("go", args...)
	cmd.Env = append(os.Environ(), testsize.Variable+"=quick", "MILLRACE_TEST_URL="+r.URL, rabbitmqctl+"="+r.Ctl)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	results := readResults(stdout)
	if results.passed == 0 {
		reason, _, _ := strings.Cut(strings.TrimSpace(stderr.String()), "\n")
		t.Fatalf("no scenario passed on RabbitMQ: %v\n%s", err, reason)
	}
	for _, name := range results.broken {
		t.Errorf("package %s did not end in good order on RabbitMQ", name)
	}
	compare(t, results, differencesFrom(home))
	if *compatRun == "" {
		t.Run("exchange federation", func(t *testing.T) { testFederation(t, r) })
	}
	t.Logf("RabbitMQ %s: %d scenarios are the same, %d differ, %d do not apply",
		proc.RabbitMQVersion(home), results.passed, len(results.failures), results.skipped)
	if t.Failed() {
		t.Logf("output of RabbitMQ:\n%s", &r.Nodes[0].Output)
	}
}

// compare prints one line per difference. It fails the test for unlisted
// differences and for listed ones that did not occur.
func compare(t *testing.T, results scenarioResults, differences []difference) {
	t.Helper()
	shown := make([]int, len(differences))
	for _, scenario := range slices.Sorted(maps.Keys(results.failures)) {
		i := slices.IndexFunc(differences, func(d difference) bool { return d.covers(scenario) })
		if i < 0 {
			t.Errorf("%s differs, and is not listed:\n%s", scenario, results.failures[scenario])
			continue
		}
		shown[i]++
		fmt.Fprintf(t.Output(), "differs: %s: %s: %s\n", scenario, differences[i].clause, differences[i].reason)
		if *compatWhy {
			fmt.Fprintln(t.Output(), results.failures[scenario])
		}
	}
	for i, d := range differences {
		if shown[i] == 0 && d.when&sometimes == 0 && *compatRun == "" {
			t.Errorf("%s is listed as a difference (%s, %s), and is none", d.scenario, d.clause, d.reason)
		}
	}
}

// scenarioResults summarizes the output of `go test -json`.
type scenarioResults struct {
	passed, skipped int
	failures        map[string]string // output by scenario
	broken          []string          // packages that failed without a failing test
}

// readResults counts scenarios: tests that have no subtests with results of
// their own.
func readResults(stream []byte) scenarioResults {
	type event struct{ Action, Package, Test, Output string }
	results := scenarioResults{failures: map[string]string{}}
	output := map[string]*strings.Builder{}
	scanner := bufio.NewScanner(bytes.NewReader(stream))
	scanner.Buffer(nil, 1<<20)
	for scanner.Scan() {
		var e event
		if json.Unmarshal(scanner.Bytes(), &e) != nil {
			continue
		}
		name := path.Base(e.Package) + "/" + e.Test
		switch e.Action {
		case "output":
			if output[name] == nil {
				output[name] = &strings.Builder{}
			}
			if !strings.HasPrefix(strings.TrimSpace(e.Output), "---") && !strings.HasPrefix(e.Output, "===") {
				output[name].WriteString(e.Output)
			}
		case "pass":
			if e.Test != "" {
				results.passed++
			}
		case "skip":
			results.skipped++
		case "fail":
			results.fail(name, e.Test == "", output[name])
		}
	}
	return results
}

// fail records a failure, unless it only repeats one already recorded for a
// subtest or test. Inner failures are reported first.
func (r *scenarioResults) fail(name string, whole bool, said *strings.Builder) {
	for inner := range r.failures {
		if strings.HasPrefix(inner, strings.TrimSuffix(name, "/")+"/") {
			return
		}
	}
	if whole {
		r.broken = append(r.broken, strings.TrimSuffix(name, "/"))
		return
	}
	r.failures[name] = ""
	if said != nil {
		r.failures[name] = strings.TrimRight(said.String(), "\n")
	}
}
