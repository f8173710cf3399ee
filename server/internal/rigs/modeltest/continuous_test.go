package modeltest

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// Two seeds make 100 restores.
func TestRestoresToRandomTimesMatchTheModel(t *testing.T) {
	playSeeds(t, testsize.Pick[uint64](1, 2, 100), config{script: playAndRestore, modelled: true})
}

// restorePoint is a time between two steps, and the state at that time.
type restorePoint struct {
	step int
	time time.Time
	m    *model.Broker
}

func playAndRestore(r *run) {
	target := r.newFolder()
	restore, key := []string{"restore", target}, []string(nil)
	if r.seed%2 == 0 {
		keyFile := r.newFolder()
		restore, key = append(restore, "--key-file", keyFile), []string{"--backup-key-file", keyFile}
		r.must(os.WriteFile(keyFile, []byte(strings.Repeat("5a", 32)), 0o600))
	}
	r.flags, r.backsUp = append([]string{"--backup-to", target}, key...), true
	points := r.playWithBackup(testsize.Pick(6, 50, 50))
	r.command(append(restore, "--verify")...)
	for _, p := range points {
		for _, e := range r.erasures {
			if e.step > p.step { // it holds for earlier times too
				e.applyTo(p.m)
			}
		}
		p.m.Restart(true)
		effects := p.m.Settle()
		if effects.Unspecified != "" {
			continue
		}
		r.plan("restore to the time after step %d", p.step)
		dir := r.newFolder()
		r.command(append(restore, "--data", dir, "--until", p.time.Format(time.RFC3339Nano))...)
		r.compareRestored(dir, p.m, effects, append([]string{"--cold-from", target}, key...)...)
		r.must(os.RemoveAll(dir))
	}
}

// playWithBackup plays random operations until it has noted enough points, and returns once the backup covers them.
func (r *run) playWithBackup(count int) (points []restorePoint) {
	// These operations continue in another data folder, or may compact records that are not uploaded yet.
	r.table = slices.DeleteFunc(r.table, func(op operation) bool {
		return op.subject == "follower" || slices.Contains([]string{"back up and restore", "migrate by definitions", "compact the log"}, op.name)
	})
	r.insist(restartAndUpload)
	for range 4 {
		r.attempt(declareQueue)
		r.attempt(bindQueue)
	}
	// Every seed plays these. A clean stop uploads the last records, which also lets the broker compact the history.
	essentials := []func(*run){fillColdStream, fillHistory, restart, killAfterAnswer, leaveGap, fillHistory, erase, regroup, restartAndUpload}
	for i, essential := range essentials {
		for len(points) < count*(i+1)/len(essentials) {
			if r.attempt(r.choose(r.table).play) && r.oneIn(3) {
				points = r.appendPoint(points)
			}
		}
		r.insist(essential)
	}
	return points
}

// insist plays other operations until the model can predict this one.
func (r *run) insist(play func(*run)) {
	for !r.attempt(play) {
		r.attempt(r.choose(r.table).play)
	}
}

// leaveGap compacts records that the backup lacks, so that later restores need a second base.
func leaveGap(r *run) {
	restartAndUpload(r)
	r.writeTimes()
	r.end(true, "log compact, start")
	r.forgetHistory()
	r.copyLogs()
	r.command("log", "compact", "--all", "--data", r.dir)
	r.resume(r.dir)
	r.awaitBackup()
}

func restartAndUpload(r *run) {
	restart(r)
	r.awaitBackup()
}

// awaitBackup returns when the backup leads from a base to the broker's start, which was the last step.
func (r *run) awaitBackup() (line string) {
	started := r.times[len(r.times)-1]
	r.eventually(func() string {
		var overview struct {
			Backup api.BackupStatus `json:"millrace_backup"`
		}
		r.call("GET", "overview", nil, &overview)
		if b := overview.Backup; b.NewestBase.IsZero() || b.Gap || b.NewestRecord.Before(started) {
			return fmt.Sprintf("the backup has not caught up: %+v", b)
		}
		line = overview.Backup.Line
		return ""
	})
	return line
}

// appendPoint adds the present time, unless the model cannot predict the result of a crash.
func (r *run) appendPoint(points []restorePoint) []restorePoint {
	if r.restartIsUnspecified(true) {
		return points
	}
	p := restorePoint{step: len(r.log) - 1, m: r.m.Clone()}
	r.awaitLog()
	r.attempt(noteTime) // the broker's clock may be a millisecond behind the test's
	p.time = r.moments[len(r.moments)-1].time.Add(-time.Millisecond)
	return append(points, p)
}

// compareRestored starts a second broker on a restored folder, and compares everything.
func (r *run) compareRestored(dir string, m *model.Broker, ofStart model.Effects, flags ...string) {
	restored := newRun(config{binary: r.binary, timeout: r.timeout, flags: flags})
	restored.settings = r.settings
	restored.m, restored.pending, restored.unchecked = m, ofStart, true
	defer restored.abandon()
	restored.resume(dir)
	restored.readColdStreams()
	if restored.reportedError() {
		r.failf("the restored broker has reported an error:\n%s", restored.output())
	}
}
