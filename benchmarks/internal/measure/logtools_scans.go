package measure

import (
	"bufio"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/server/client"
)

// scanContest is a command that reads the whole log, and a peer that does the same job.
type scanContest struct {
	name, peer   string
	ours, theirs toolRun
	goal         float64 // the highest ratio of CPU times; 0 if there is no peer
}

// scanBench measures the commands that read a whole log.
type scanBench struct {
	before string
}

func newScanBench(flags *flag.FlagSet) *scanBench {
	b := &scanBench{}
	flags.StringVar(&b.before, "before", "", "scans: executable of commit 2372097e, with which log cat is compared")
	return b
}

// measure compares the CPU time of the log tools with that of their peers, before and after compaction.
func (b *scanBench) measure(ctx context.Context, t *trial) error {
	log := &orderLog{millrace: t.brokers.millrace, folder: t.folder, count: int(2_000_000 * t.flags.scale)}
	bodies, err := os.Create(filepath.Join(t.folder.Path, "orders.jsonl"))
	if err != nil {
		return err
	}
	lines := bufio.NewWriterSize(bodies, 1<<20)
	err = log.serve(ctx, func(a client.Address) error { return log.publish(ctx, a, lines) })
	if err := errors.Join(err, lines.Flush(), bodies.Close()); err != nil {
		return err
	}
	t.sheet.Table(fmt.Sprintf("Medians for %d orders in the page cache", log.count), "command", "files", "seconds", "CPU seconds", "peer", "its CPU seconds", "CPU ratio", "goal")
	var missed []string
	for _, files := range []struct{ name, prepare string }{{"as written", "rebuild-index"}, {"compacted", "compact"}} {
		if _, err := (toolRun{args: log.command(files.prepare)}).measure(ctx); err != nil {
			return err
		}
		for _, c := range scanContests(log, bodies.Name(), b.before) {
			cells, met, err := c.measure(ctx, t.flags.rounds)
			if err != nil {
				return err
			}
			t.sheet.Row(append([]string{c.name, files.name}, cells...)...)
			if !met {
				missed = append(missed, c.name+", "+files.name)
			}
		}
	}
	t.sheet.noneMissed("each scan is within its goal", missed)
	return nil
}

func scanContests(log *orderLog, bodies, before string) []scanContest {
	id, cat := orderID(log.count/2), log.command("cat", "--json")
	query := fmt.Sprintf("SELECT 'found ' || count(*) || '.' FROM read_json('%s') WHERE total > %d", bodies, largeTotal)
	return []scanContest{
		{
			name: "`log search` for an id", peer: "ripgrep", goal: 4,
			ours:   toolRun{args: log.command("search", "--json", id), want: `"found":1,`},
			theirs: toolRun{args: []string{"rg", "--no-config", "--fixed-strings", id, bodies}, want: id},
		},
		{
			name: "`log stat --selector`", peer: "DuckDB", goal: 1,
			ours:   toolRun{args: log.command("stat", "--json", "--selector", fmt.Sprint("body.total > ", largeTotal)), want: fmt.Sprintf(`"messages":%d,`, log.large)},
			theirs: toolRun{args: []string{"duckdb", "-csv", "-c", query}, want: fmt.Sprintf("found %d.", log.large)},
		},
		{
			name: "`log cat --json`", peer: "an earlier build", goal: 1.0 / 3,
			ours: toolRun{args: cat}, theirs: toolRun{args: append([]string{before}, cat[1:]...)},
		},
		{name: "only read and check the files", ours: toolRun{args: log.command("cat", "--unroutable")}},
		{name: "`log explain --message-id`", ours: toolRun{args: log.command("explain", "--message-id", id), want: id}},
	}
}

// measure runs both commands in turns. A goal whose peer is not installed counts as missed.
func (c scanContest) measure(ctx context.Context, rounds int) (cells []string, met bool, err error) {
	runs := []toolRun{c.ours}
	if c.goal > 0 {
		if _, err := exec.LookPath(c.theirs.args[0]); err == nil {
			runs = append(runs, c.theirs)
		}
	}
	var cpu, elapsed [2][]time.Duration
	for range rounds {
		for i, run := range runs {
			cost, err := run.measure(ctx)
			if err != nil {
				return nil, false, err
			}
			cpu[i], elapsed[i] = append(cpu[i], cost.cpu), append(elapsed[i], cost.elapsed)
		}
	}
	ours := scorecard.Percentile(cpu[0], 50)
	cells = []string{secondsCell(scorecard.Percentile(elapsed[0], 50)), secondsCell(ours)}
	switch {
	case c.goal == 0:
		return append(cells, "none", "–", "–", "–"), true, nil
	case len(runs) == 1:
		return append(cells, c.peer, "not installed", "–", fmt.Sprintf("%.2f", c.goal)), false, nil
	}
	theirs := scorecard.Percentile(cpu[1], 50)
	ratio := ours.Seconds() / theirs.Seconds()
	return append(cells, c.peer, secondsCell(theirs), fmt.Sprintf("%.2f", ratio), fmt.Sprintf("%.2f", c.goal)), ratio <= c.goal, nil
}
