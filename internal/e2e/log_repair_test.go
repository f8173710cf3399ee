package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Scattered damage in several files loses only the damaged records. The
// reported losses match the missing messages, and the broker runs with the
// rest. The damaged data is preserved.
func TestRepairLosesWhatWasDamagedAndNothingElse(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for name, end := range map[string]func(b *brokertest.Broker){
		"stopped": func(b *brokertest.Broker) { b.Stop() }, "killed": func(b *brokertest.Broker) { b.Kill() },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := brokertest.Start(t, t.TempDir())
			c := b.Connect(t)
			c.Declare("q", brokertest.QueueSpec{Durable: true})
			c.Declare("other", brokertest.QueueSpec{Durable: true})
			c.ConfirmMode()
			text := func(n int) string { return fmt.Sprintf("<%05d>%s", n, strings.Repeat("r", 9000)) }
			const n = 400 // about four segments
			for i := range n {
				queue := "q"
				if i%4 == 3 {
					queue = "other"
				}
				c.SendConfirmed("", queue, brokertest.Persistent(text(i)))
			}
			end(b)

			damaged := map[string]bool{}
			for _, path := range segments(t, b.Dir) {
				brokertest.EditFile(t, path, func(data []byte) {
					for _, i := range []int{13, 20, 111, 150, 222, 333} {
						if at := strings.Index(string(data), fmt.Sprintf("<%05d>", i)); at > 0 {
							data[at+500] ^= 1
							damaged[fmt.Sprintf("<%05d>", i)] = true
						}
					}
				})
			}
			if len(damaged) != 6 {
				t.Fatalf("damaged %v", damaged)
			}
			got := brokertest.Run(t, "log", "verify", "--data", b.Dir, "--repair")
			if got.Code != 0 || !strings.HasSuffix(got.Stdout, " 0 faults\n") {
				t.Fatalf("%+v", got)
			}
			lost := 0
			for _, line := range regexp.MustCompile(`repaired as .* records kept, (\d+) lost; the damaged one was moved to (.*)\n`).FindAllStringSubmatch(got.Stdout, -1) {
				n, _ := strconv.Atoi(line[1])
				lost += n
				if info, err := os.Stat(line[2]); err != nil || info.Size() == 0 {
					t.Errorf("%s is not kept: %v", line[2], err)
				}
			}
			if lost != len(damaged) {
				t.Errorf("%d records are said to be lost, %d were damaged:\n%s", lost, len(damaged), got.Stdout)
			}
			if reports, err := filepath.Glob(filepath.Join(b.Dir, "quarantine-*", "report.txt")); err != nil || len(reports) != 1 {
				t.Errorf("reports %v: %v", reports, err)
			}
			if again := brokertest.Run(t, "log", "verify", "--data", b.Dir); again.Code != 0 {
				t.Errorf("after the repair: %+v", again)
			}

			c = brokertest.Start(t, b.Dir).Connect(t)
			var all []string
			for i := range n {
				if !damaged[fmt.Sprintf("<%05d>", i)] && i%4 != 3 {
					all = append(all, text(i))
				}
			}
			c.WantReady("q", len(all))
			c.WantBodies("q", all...)
		})
	}
}

// segments lists the segments of a data folder.
func segments(t *testing.T, dir string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, "log", "0*.seg"))
	check(t, err)
	return paths
}
