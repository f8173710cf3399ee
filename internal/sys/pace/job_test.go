package pace_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
)

const step = 256 << 10

// Each case counts the steps that jobs take in a second, on a disk that needs 2 ms for one.
func TestJobsTakeWhatClientsLeave(t *testing.T) {
	syncing := func(bytes int64) func(*pace.Disk) {
		return func(d *pace.Disk) { d.BeginSync(); d.EndSync(bytes) }
	}
	for _, c := range []struct {
		name   string
		client func(*pace.Disk) // called before each step
		setUp  func(*pace.Job)
		jobs   int
		want   int64
	}{
		{name: "all of an idle disk", want: 500},
		{name: "a quarter beside syncs", client: syncing(0), want: 125},
		{name: "a quarter beside reads", client: (*pace.Disk).NoteRead, want: 125},
		{name: "a quarter beside a sync that does not end", client: (*pace.Disk).BeginSync, want: 125},
		{name: "a quarter together", client: syncing(0), jobs: 4, want: 125},
		{name: "its least rate", client: syncing(0), setUp: func(j *pace.Job) { j.Least = 250 * step }, want: 250},
		{name: "all in a hurry", client: syncing(0), setUp: func(j *pace.Job) { j.Hurry = func() bool { return true } }, want: 500},
		{name: "enough to keep up", client: syncing(step / 2), setUp: func(j *pace.Job) { j.KeepsUp = true }, want: 500},
		{name: "all to outrun syncs", client: syncing(0), setUp: func(j *pace.Job) { j.Outruns = true }, want: 500},
		{name: "no more to outrun readers", client: (*pace.Disk).NoteRead, setUp: func(j *pace.Job) { j.Outruns = true }, want: 125},
		{name: "no more to outrun light publishers", client: func(d *pace.Disk) { syncing(0)(d); d.FavourSyncs() }, setUp: func(j *pace.Job) { j.Outruns = true }, want: 125},
		{name: "no more for a busy log if it need not keep up", client: syncing(step / 2), want: 125},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var disk pace.Disk
				var jobs sync.WaitGroup
				var steps atomic.Int64
				for i := range max(c.jobs, 1) {
					jobs.Go(func() {
						time.Sleep(time.Duration(i) * 2 * time.Millisecond)
						job := disk.NewJob()
						if job.Least = 0; c.setUp != nil {
							c.setUp(job)
						}
						for began := time.Now(); time.Since(began) < time.Second; steps.Add(1) {
							if c.client != nil {
								c.client(&disk)
							}
							job.Begin()
							time.Sleep(2 * time.Millisecond)
							job.End(step)
						}
					})
				}
				jobs.Wait()
				if got := steps.Load(); got < c.want*9/10 || got > c.want*12/10 {
					t.Errorf("%d steps, want about %d", got, c.want)
				}
			})
		})
	}
}

func TestJobGoesOnBesideAVerySlowDiskAndSpeedsUpWhenClientsLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk pace.Disk
		job := disk.NewJob()
		job.Least = 0
		restAfter := func(took time.Duration) time.Duration {
			job.Begin()
			time.Sleep(took)
			ended := time.Now()
			job.End(step)
			return time.Since(ended)
		}
		disk.BeginSync()
		if rest := restAfter(time.Minute); rest == 0 || rest > 100*time.Millisecond {
			t.Errorf("it rests for %v after a stall", rest)
		}
		disk.EndSync(0)
		if rest := restAfter(time.Second); rest > 0 {
			t.Errorf("it rests for %v when the last client has left", rest)
		}
	})
}

func TestStepsAreSmallBesideSmallSyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disk pace.Disk
		job := disk.NewJob()
		for _, c := range []struct{ synced, want int64 }{{1000, step}, {4 << 20, 2 << 20}, {1 << 30, 4 << 20}, {1000, step}} {
			for range 20 {
				disk.BeginSync()
				disk.EndSync(c.synced)
			}
			if got := job.StepSize(); got != c.want {
				t.Errorf("beside syncs of %d bytes a step has %d, want %d", c.synced, got, c.want)
			}
		}
	})
}

func TestFilesAreCopiedUnchangedInSteps(t *testing.T) {
	want := make([]byte, 5*step+123)
	rand.Read(want)
	for _, piece := range []int{1000, step, len(want)} {
		var disk pace.Disk
		disk.BeginSync()
		file := create(t)
		if n, err := io.CopyBuffer(disk.NewJob().Writer(file), io.LimitReader(bytes.NewReader(want), 1<<30), make([]byte, piece)); err != nil || n != int64(len(want)) {
			t.Fatalf("%d bytes were written: %v", n, err)
		}
		if steps, _ := disk.Steps(); steps != 5 {
			t.Errorf("pieces of %d bytes were written back in %d steps", piece, steps)
		}
		if _, err := file.Seek(0, io.SeekStart); err != nil {
			t.Fatal(err)
		}
		var got bytes.Buffer
		if _, err := io.CopyBuffer(struct{ io.Writer }{&got}, disk.NewJob().Reader(file), make([]byte, piece)); err != nil || !bytes.Equal(got.Bytes(), want) {
			t.Errorf("in pieces of %d bytes the file has changed: %v", piece, err)
		}
		if steps, _ := disk.Steps(); steps != 5+7 { // the last read finds the end
			t.Errorf("pieces of %d bytes were read in %d steps", piece, steps-5)
		}
	}
}

func create(t *testing.T) *os.File {
	file, err := os.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { file.Close() })
	return file
}

func TestFoldersOfOneDeviceShareADisk(t *testing.T) {
	if a, b := t.TempDir(), t.TempDir(); pace.On(a) != pace.On(b) {
		t.Error("the logs of two groups would not yield to each other's clients")
	}
}
