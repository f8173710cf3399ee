package pacetest

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/sys/pace"
)

// Step is the most bytes that background work may move at once beside a light publisher.
const Step = 256 << 10

// Count runs work while a client waits for a small sync on the disk of dir. It returns the number of paced steps and their bytes.
func Count(dir string, work func()) (steps, bytes int64) {
	disk := pace.On(dir)
	for range 64 { // the disk forgets larger syncs
		disk.BeginSync()
		disk.EndSync(0)
	}
	disk.BeginSync()
	defer disk.EndSync(0)
	stepsBefore, bytesBefore := disk.Steps()
	work()
	steps, bytes = disk.Steps()
	return steps - stepsBefore, bytes - bytesBefore
}

// WantSteps is Count for work that must move this many bytes in small steps. The last step may be left to a sync.
func WantSteps(t testing.TB, dir string, want int64, work func()) {
	t.Helper()
	if steps, bytes := Count(dir, work); bytes < want-Step || steps*Step < bytes {
		t.Errorf("%d bytes were paced, in %d steps; want %d, and at most %d in a step", bytes, steps, want, Step)
	}
}
