package main_test

import (
	"encoding/json"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// releasedTarget is the folder of an encrypted continuous backup.
type releasedTarget struct {
	t                     *testing.T
	binary, path, keyFile string
}

func newReleasedTarget(t *testing.T, binary, path string) releasedTarget {
	return releasedTarget{t, binary, path, writeKeyFile(t)}
}

// flags turn the continuous backup on.
func (r releasedTarget) flags() []string { return bucketFlags(r.t, "--backup-to", r.path) }

// args returns the command line of a restore.
func (r releasedTarget) args(flags ...string) []string {
	return append([]string{"restore", r.path, "--key-file", r.keyFile}, flags...)
}

// awaitUploads waits until the backup has a base, and then until it has all records so far. It takes a host of each group.
func (r releasedTarget) awaitUploads(hosts ...*releasedBroker) {
	dryRun := r.args("--dry-run", "--json", "--data", filepath.Join(r.t.TempDir(), "none"))
	brokertest.EventuallyWithin(r.t, brokertest.ClusterTimeout, "a base backup", func() bool {
		return brokertest.RunBinary(r.t, r.binary, dryRun...).Code == 0
	})
	dryRun = append(dryRun, "--until", time.Now().Format(time.RFC3339Nano))
	brokertest.EventuallyWithin(r.t, brokertest.ClusterTimeout, "the uploads", func() bool {
		for _, b := range hosts {
			b.tick()
		}
		out := brokertest.RunBinary(r.t, r.binary, dryRun...)
		return out.Code == 0 && !strings.Contains(out.Stdout, `"ends_early":true`)
	})
}

// tick appends a record that changes no description.
func (b *releasedBroker) tick() {
	b.inHost(`PUT /api/queues/HOST/tick {"durable":true}`, `DELETE /api/queues/HOST/tick`)
}

type releasedLine struct {
	Line, Parent string
	ReplacedBy   string `json:"replaced_by"`
	Spans        []json.RawMessage
}

// lines returns the lines that can be restored, oldest first.
func (r releasedTarget) lines() (lines []releasedLine) {
	for text := range strings.Lines(brokertest.RunBinary(r.t, r.binary, r.args("--list", "--json")...).Stdout) {
		var line releasedLine
		check(r.t, json.Unmarshal([]byte(text), &line))
		if len(line.Spans) > 0 {
			lines = append(lines, line)
		}
	}
	return lines
}

// takeOver lets a restored broker, which has just been started, replace its original. It takes a host of each group.
func (r releasedTarget) takeOver(hosts ...*releasedBroker) {
	var lines []releasedLine
	brokertest.EventuallyWithin(r.t, brokertest.ClusterTimeout, "the restored broker's line", func() bool {
		lines = r.lines()
		return len(lines) == 2
	})
	mustRun(r.t, r.binary, "target", "take-over", r.path, "--key-file", r.keyFile, "--line", lines[1].Line, "--force")
	hosts[0].run("bridge resume")
	r.awaitUploads(hosts...)
}

// TestReleasedTargetsHaveALineThatTookOverAnother checks the recordings themselves, and restores the line that the other tests do not choose.
func TestReleasedTargetsHaveALineThatTookOverAnother(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	for archive, folder := range map[string]string{
		"buckets/grouped": ".", "buckets/cluster": ".", "backups/continuous": "backup", "backups/cluster/continuous": "backup",
	} {
		t.Run(archive, func(t *testing.T) {
			dir := t.TempDir()
			check(t, unpack(filepath.Join(releasedFolders, "a695ed0b", archive+".tar.gz"), dir))
			target := newReleasedTarget(t, binary, filepath.Join(dir, folder))
			lines := target.lines()
			if len(lines) != 2 || lines[1].Parent != lines[0].Line || lines[0].ReplacedBy != lines[1].Line {
				t.Fatalf("the lines are %+v, want a restored one that has replaced its original", lines)
			}
			for _, pattern := range []string{
				lines[0].Line + "/owner/target-*", lines[0].Line + "/owner/taken-*", lines[1].Line + "/owner/target-*",
				lines[1].Line + "/owner/has-*", "cold/*/" + lines[0].Line,
			} {
				if found, _ := filepath.Glob(filepath.Join(target.path, pattern)); len(found) == 0 {
					t.Errorf("the target has no %s", pattern)
				}
			}

			// Only the later line has erased the message, and its erasure holds for the original too.
			restored := filepath.Join(t.TempDir(), "data")
			mustRun(t, binary, target.args("--line", lines[0].Line, "--verify")...)
			mustRun(t, binary, target.args("--line", lines[0].Line, "--data", restored)...)
			if slices.Contains(strings.Split(archive, "/"), "cluster") {
				restored = groupFolder(restored)
			}
			wantOnlyKeptText(t, restored)
		})
	}
}
